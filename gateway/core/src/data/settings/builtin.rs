//! The managed policies that every account has. They use Amazon's names, and cover only the services that
//! Ullage offers. A name that has shipped in a release must never be removed, because stored entities refer
//! to it.

use serde_json::json;

/// A managed policy with a single statement that applies to all resources.
#[derive(Debug)]
pub struct BuiltinPolicy {
    /// The part of the ARN after `arn:aws:iam::aws:policy/`.
    pub name: &'static str,
    effect: &'static str,
    element: &'static str,
    actions: &'static [&'static str],
}

impl BuiltinPolicy {
    /// The name of the policy that allows everything.
    pub const ADMINISTRATOR: &str = "AdministratorAccess";

    /// All built-in policies, sorted by name.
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

    /// Returns the policy with exactly this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        Self::ALL.iter().find(|policy| policy.name == name)
    }

    /// Returns the policy document as JSON.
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
