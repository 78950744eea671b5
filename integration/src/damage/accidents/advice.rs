//! Reads the flags that a stopped store tells the operator to add.

/// Updates the `advised` flags after a stop with `message`.
pub fn follow(advised: &mut Vec<String>, message: &str) {
    for flag in flags(message) {
        advised.retain(|it| it.split('=').next() != flag.split('=').next());
        advised.push(flag);
    }
}

/// Returns the first flags in backticks, as `--name` or `--name=value`. A bare `--data` or `--disk` only refers to a path.
/// A restore that cannot reach the last write names the setting `restore_until` instead.
pub fn flags(message: &str) -> Vec<String> {
    if let Some((_, rest)) = message.split_once("set restore_until to ") {
        let time = rest.split_once(". ").map_or(rest, |it| it.0);
        return vec![
            "--restore-from=vendors".to_owned(),
            format!("--restore-until={}", time.trim_end_matches(['.', ' '])),
        ];
    }
    let quoted = message.split('`').skip(1).step_by(2);
    let first = quoted
        .filter_map(|it| it.strip_prefix("--"))
        .find(|it| !["data", "disk"].contains(it));
    let flags = first.into_iter().flat_map(|it| it.split(" --"));
    flags
        .map(|it| match it.split_once([' ', '=']) {
            Some((name, value)) => format!("--{name}={}", value.trim_matches(['"', '\''])),
            None => format!("--{it}"),
        })
        .collect()
}

/// Returns the end of the log from the report of `--recover-alone`, or `None` if the node has no metadata.
pub(super) fn last_index(report: &str) -> Option<u64> {
    let (_, rest) = report.split_once("up to log entry ")?;
    rest.split_once('.')?.0.parse().ok()
}
