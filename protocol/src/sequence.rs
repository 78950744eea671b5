//! A chunk's position in its upload, with which a vendor stores the upload's chunks contiguously and syncs them together.
//!
//! It is only advice, and never affects what a receipt promises. It is sent in the HTTP header [`crate::routes::SEQUENCE`].

#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{index},{}", wait_for.name())]
pub struct Sequence {
    /// The chunk's index among those with the same session and request ID.
    pub index: u32,
    pub wait_for: WaitFor,
}

/// The other chunks of its upload that a chunk may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    Nothing,
    /// The earlier ones, which this chunk may have overtaken.
    Earlier,
    /// Also the next one, which the gateway can send without this chunk's receipt.
    Next,
}

impl Sequence {
    /// Parses the displayed form, such as `2,next`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (index, name) = text.split_once(',')?;
        let all = [WaitFor::Nothing, WaitFor::Earlier, WaitFor::Next];
        Some(Self {
            index: index.parse().ok()?,
            wait_for: all.into_iter().find(|it| it.name() == name)?,
        })
    }

    /// Returns the same position for a chunk that must not be delayed.
    #[must_use]
    pub fn without_waiting(self) -> Self {
        Self {
            wait_for: WaitFor::Nothing,
            ..self
        }
    }
}

impl WaitFor {
    fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Earlier => "earlier",
            Self::Next => "next",
        }
    }
}
