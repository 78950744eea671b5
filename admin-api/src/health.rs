//! Health findings. The leader evaluates health; see `docs/operating/health.md`.

use serde::{Deserialize, Serialize};
use ullage_model::health::{Finding as LeaderFinding, Subject};

/// A problem or a piece of advice for the operator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Finding {
    /// The stable identifier of this kind of finding, as listed in docs/operating/health.md.
    pub code: String,
    /// `info`, `warning` or `critical`.
    pub severity: String,
    /// Whether the finding makes the cluster unhealthy.
    pub unhealthy: bool,
    /// What the finding is about.
    pub subject: FindingSubject,
    /// What is wrong, as a sentence without a final period.
    pub cause: String,
    /// What the operator should do, with commands in backticks.
    pub next_step: String,
    /// The code of the finding that causes this one, or null. That finding has no cause itself.
    pub caused_by: Option<String>,
    /// The arguments after `ullage admin` of the command that `next_step` advises, or null. It has no placeholders.
    pub command: Option<Vec<String>>,
}

/// A finding that has no cause, and the findings that it causes.
#[derive(Clone, Debug, PartialEq)]
pub struct Group<'a> {
    /// The finding to show first, with its advice.
    pub cause: &'a Finding,
    /// The findings to show under it, most severe first. They may be more severe than their cause.
    pub consequences: Vec<&'a Finding>,
}

/// Groups `findings`, which are sorted by severity, so that each appears once and the most severe group is first.
///
/// Causes with the same code, such as two failed disks, are adjacent. The last unhealthy one has their consequences, or else the last.
#[must_use]
pub fn group(findings: &[Finding]) -> Vec<Group<'_>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let alone = |cause| Group {
        cause,
        consequences: Vec::new(),
    };
    groups.extend(findings.iter().filter(|it| it.caused_by.is_none()).map(alone));
    for finding in findings {
        let Some(code) = &finding.caused_by else { continue };
        let causes = groups.iter_mut().filter(|group| group.cause.code == *code);
        match causes.max_by_key(|group| group.cause.unhealthy) {
            Some(group) => group.consequences.push(finding),
            None => groups.push(alone(finding)),
        }
    }
    groups.sort_by_cached_key(|group| {
        let code = &group.cause.code;
        let is_member = |it: &Finding| it.code == *code || it.caused_by.as_ref() == Some(code);
        findings.iter().position(is_member)
    });
    groups
}

/// The part of the cluster that a finding is about.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct FindingSubject {
    /// `cluster`, `vendor`, `device`, `metadata_node`, `class`, `target` or `import`.
    pub kind: String,
    /// The subject's name. It is the vendor's name for a device, and empty for the cluster.
    pub name: String,
    /// The vendor's ID, for a vendor or a device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vendor: Option<u64>,
    /// The device's number, for a device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub device: Option<u32>,
}

impl From<LeaderFinding> for Finding {
    fn from(finding: LeaderFinding) -> Self {
        let subject = FindingSubject {
            kind: finding.subject.kind().to_owned(),
            name: finding.subject.name().to_owned(),
            vendor: finding.subject.vendor().map(|vendor| vendor.0),
            device: match finding.subject {
                Subject::Device(_, _, device) => Some(device.0),
                _ => None,
            },
        };
        Self {
            code: finding.code,
            severity: finding.severity.name().to_owned(),
            unhealthy: finding.unhealthy,
            subject,
            cause: finding.cause,
            next_step: finding.next_step,
            caused_by: finding.annotation.caused_by,
            command: finding.annotation.command.map(|command| command.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Finding, group};

    #[test]
    fn does_not_blame_a_cause_that_leaves_the_store_healthy() {
        let findings = [
            ("last_copy", true, Some("offline")),
            ("offline", true, None),
            ("offline", false, None),
        ];
        let findings = findings.map(|(code, unhealthy, caused_by)| Finding {
            code: code.to_owned(),
            unhealthy,
            caused_by: caused_by.map(str::to_owned),
            ..Finding::default()
        });
        let groups = group(&findings);
        let shown = Vec::from_iter(
            groups
                .iter()
                .map(|it| (it.cause.unhealthy, it.consequences.len())),
        );
        assert_eq!(shown, [(true, 1), (false, 0)]);
    }

    #[test]
    fn groups_keep_every_finding_and_start_with_the_cause_of_the_most_severe() {
        let findings = [
            ("last_copy", Some("disk")),
            ("unrelated", None),
            ("disk", None),
            ("disk", None),
            ("orphan", Some("absent")),
        ];
        let findings = findings.map(|(code, caused_by)| Finding {
            code: code.to_owned(),
            caused_by: caused_by.map(str::to_owned),
            ..Finding::default()
        });
        let groups = group(&findings);
        let shown = Vec::from_iter(
            groups
                .iter()
                .map(|it| (it.cause.code.as_str(), it.consequences.len())),
        );
        assert_eq!(shown, [("disk", 0), ("disk", 1), ("unrelated", 0), ("orphan", 0)]);
    }
}
