//! Rewords messages about vendors for a store in which every vendor is a disk, whose operator never meets that term.

/// Longer phrases come first. The leading spaces protect names, paths and settings.
const PHRASES: &[(&str, &str)] = &[
    (" vendors and devices", " disks"),
    (" vendors or devices", " disks"),
    (" vendor or a device", " disk"),
    (" offline devices", " offline disks"),
    (
        " start or invite more vendors",
        " add disks with `--disk` or bring them back",
    ),
    (" vendor", " disk"),
];

const COMMANDS: &[(&str, &str)] = &[
    ("admin vendor list", "admin disk list"),
    ("admin vendor remove", "admin disk forget"),
    ("admin vendor drain", "admin disk drain"),
    ("admin invite vendor", "node --disk PATH"),
];

/// Returns `text` with disks instead of vendors. A command in backticks changes only if it has an equivalent for disks.
#[must_use]
pub fn reword(text: &str) -> String {
    let text = format!(" {text}");
    let parts = text.split('`').enumerate().map(|(index, part)| {
        let table = match index % 2 {
            0 => PHRASES,
            // The equivalents have other flags.
            _ if part.contains(" --") => &[],
            _ => COMMANDS,
        };
        table
            .iter()
            .fold(part.to_owned(), |part, (from, to)| replace_words(&part, from, to))
    });
    parts.collect::<Vec<_>>().join("`").trim_start().to_owned()
}

/// Replaces `from` where it ends a word or its plural, and so not in a name such as `vendor-1:/mnt/a`.
fn replace_words(text: &str, from: &str, to: &str) -> String {
    let mut parts = text.split(from);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(['s', '.', ':']);
        let is_name = rest.starts_with(|it: char| it.is_alphanumeric() || "-_/".contains(it));
        replaced.extend([if is_name { from } else { to }, part]);
    }
    replaced
}

#[cfg(test)]
mod tests {
    #[test]
    fn keeps_names_and_commands_without_an_equivalent() {
        let unchanged =
            "vendor-1:/mnt/vendor `ullage admin vendor scrub x` `ullage admin invite vendor --owner NAME`";
        assert_eq!(
            super::reword(&format!(
                "vendor {unchanged}; 2 vendors: `ullage admin vendor list`"
            )),
            format!("disk {unchanged}; 2 disks: `ullage admin disk list`")
        );
    }
}
