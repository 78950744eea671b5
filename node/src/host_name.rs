//! The host name, after which machines, vendors and gateways are named by default.

/// Returns `None` if the name is empty or cannot be read.
pub fn host_name() -> Option<String> {
    let text = crate::text_file::read("/proc/sys/kernel/hostname".as_ref()).ok()?;
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}
