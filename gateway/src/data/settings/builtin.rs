//! The managed policies that every account has, under the names that Amazon gives them, as far as they concern services
//! that are offered here. A name that was released stays: entities refer to it.

use serde_json::json;

/// A managed policy of one statement about all resources.
#[derive(Debug)]
pub struct BuiltinPolicy {
    /// What follows `arn:aws:iam::aws:policy/`.
    pub name: &'static str,
    effect: &'static str,
    element: &'static str,
    actions: &'static [&'static str],
}

impl BuiltinPolicy {
    /// The one that allows everything.
    pub const ADMINISTRATOR: &str = "AdministratorAccess";

    /// All of them, by name.
    pub const ALL: &[Self] = &[
        Self {
            effect: "Deny",
            ..Self::allowing("AWSDenyAll", &["*"])
        },
        Self::allowing(Self::ADMINISTRATOR, &["*"]),
        Self::allowing("AmazonS3FullAccess", &["s3:*"]),
        Self::allowing("AmazonS3ReadOnlyAccess", &["s3:Get*", "s3:List*"]),
        Self::allowing("IAMFullAccess", &["iam:*"]),
        Self::allowing("IAMReadOnlyAccess", &["iam:Get*", "iam:List*"]),
        Self {
            element: "NotAction",
            ..Self::allowing("PowerUserAccess", &["iam:*"])
        },
        Self::allowing(
            "ReadOnlyAccess",
            &["iam:Get*", "iam:List*", "s3:Get*", "s3:List*"],
        ),
    ];

    /// The one of exactly this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::ALL.iter().find(|policy| policy.name == name)
    }

    /// What it says.
    #[must_use]
    pub fn document(&self) -> String {
        let statement = json!({"Effect": self.effect, (self.element): self.actions, "Resource": "*"});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()
    }

    const fn allowing(name: &'static str, actions: &'static [&'static str]) -> Self {
        Self {
            name,
            effect: "Allow",
            element: "Action",
            actions,
        }
    }
}
