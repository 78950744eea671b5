//! Makes the `ullage admin` commands in messages ready to paste into any shell.
//!
//! Messages come from the leader, the gateway and this program, and only this program knows how the operator reached the store. So
//! messages name plain commands, and the connection flags are inserted when they are printed. Keys are never included.

use super::{Options, client};
use crate::escape;
use std::path::{Path, absolute};
use std::sync::OnceLock;
use ullage_node::environment::variable;

const PROGRAM: &str = "ullage admin";

/// [`PROGRAM`] with the connection flags of this process.
static CONNECTED_PROGRAM: OnceLock<String> = OnceLock::new();

/// Records the connection flags for [`connect`]. Only root can read the keys of the systemd service, so a command that reached it
/// through `sudo` suggests `sudo` too.
pub(super) fn remember(options: &Options, selects_service: bool) {
    let needs_sudo = selects_service && variable("SUDO_USER").is_some();
    let sudo = if needs_sudo { "sudo " } else { "" };
    CONNECTED_PROGRAM.get_or_init(|| format!("{sudo}{PROGRAM}{}", flags(options, options.data.as_deref())));
}

/// Inserts the connection flags into every `ullage admin` command in `text`.
pub fn connect(text: &str) -> String {
    text.replace(PROGRAM, CONNECTED_PROGRAM.get().map_or(PROGRAM, String::as_str))
}

/// Returns the flags that select the same store from any directory, each with a leading space.
pub(super) fn flags(options: &Options, data: Option<&Path>) -> String {
    let path = |path: &Path| Some(absolute(path).ok()?.to_string_lossy().into_owned());
    // The origin omits a password in the URL.
    let origin = |endpoint: &str| Some(client::url(endpoint).ok()?.origin().ascii_serialization());
    let values = [
        ("--endpoint", options.endpoint.as_deref().and_then(origin)),
        ("--data", data.and_then(path)),
        ("--admin-ca", options.admin_ca.as_deref().and_then(path)),
        ("--region", options.region.clone()),
    ];
    let flag =
        |(name, value): (&str, Option<String>)| Some(format!(" {name} {}", escape::for_shell(&value?)));
    values.into_iter().filter_map(flag).collect()
}
