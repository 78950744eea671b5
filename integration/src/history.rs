//! A record of a client's operations and their outcomes, against which the store is verified later.

use std::collections::BTreeMap;

use crate::content::Content;

/// The state of a key after an operation has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Absent,
    Holds(Content),
}

/// The outcome of an operation as the client saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The server reported success.
    Acknowledged,
    /// There was no response, or an inconclusive one. The operation may have taken effect, or may still do so
    /// while the server is running.
    Unknown,
}

/// The valid states of one key: the last acknowledged state, and the result of each later operation with an
/// unknown outcome.
#[derive(Clone, Debug)]
pub struct AllowedStates {
    /// The last acknowledged state. A key is initially absent.
    pub confirmed: State,
    /// The results of later operations with an unknown outcome, oldest first.
    pub in_doubt: Vec<State>,
}

impl Default for AllowedStates {
    fn default() -> Self {
        Self {
            confirmed: State::Absent,
            in_doubt: Vec::new(),
        }
    }
}

impl AllowedStates {
    /// Returns whether the key may be in this state.
    #[must_use]
    pub fn permits(&self, state: State) -> bool {
        self.confirmed == state || self.in_doubt.contains(&state)
    }
}

/// The history of one writer's keys. Writers must not share keys. The operations on a key are then
/// sequential, so its valid states depend only on its own operations.
#[derive(Clone, Debug, Default)]
pub struct History {
    keys: BTreeMap<String, AllowedStates>,
    /// Number of acknowledged operations.
    pub acknowledged: u64,
    /// Number of operations with an unknown outcome.
    pub unknown: u64,
}

impl History {
    /// Records an operation on a key.
    pub fn record(&mut self, key: &str, state: State, outcome: Outcome) {
        let allowed = self.keys.entry(key.to_owned()).or_default();
        match outcome {
            Outcome::Acknowledged => {
                // An earlier operation with an unknown outcome cannot take effect after this one, because the
                // process that received it has either responded to this later request or died.
                *allowed = AllowedStates {
                    confirmed: state,
                    in_doubt: Vec::new(),
                };
                self.acknowledged += 1;
            }
            Outcome::Unknown => {
                allowed.in_doubt.push(state);
                self.unknown += 1;
            }
        }
    }

    /// Pins a key to the state that was read after the writers stopped. The key must keep that state from now
    /// on.
    pub fn confirm(&mut self, key: &str, state: State) {
        self.keys.insert(
            key.to_owned(),
            AllowedStates {
                confirmed: state,
                in_doubt: Vec::new(),
            },
        );
    }

    /// Returns all keys with their valid states.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &AllowedStates)> {
        self.keys.iter().map(|(key, allowed)| (key.as_str(), allowed))
    }

    /// Returns the valid states of a key.
    #[must_use]
    pub fn allowed(&self, key: &str) -> AllowedStates {
        self.keys.get(key).cloned().unwrap_or_default()
    }

    /// Merges the history of another writer into this one.
    ///
    /// # Panics
    /// If both wrote the same key.
    pub fn merge(&mut self, other: Self) {
        self.acknowledged += other.acknowledged;
        self.unknown += other.unknown;
        for (key, allowed) in other.keys {
            assert!(
                self.keys.insert(key.clone(), allowed).is_none(),
                "two writers wrote {key}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgement_replaces_allowed_states_and_unknown_outcome_adds_one() {
        let (first, second) = (Content::new(1, "a", 10), Content::new(1, "b", 10));
        let mut history = History::default();
        assert!(history.allowed("k").permits(State::Absent));
        history.record("k", State::Holds(first), Outcome::Unknown);
        assert!(
            history.allowed("k").permits(State::Absent) && history.allowed("k").permits(State::Holds(first))
        );
        history.record("k", State::Holds(second), Outcome::Acknowledged);
        assert!(history.allowed("k").permits(State::Holds(second)));
        assert!(
            !history.allowed("k").permits(State::Holds(first))
                && !history.allowed("k").permits(State::Absent)
        );
        history.record("k", State::Absent, Outcome::Unknown);
        assert!(
            history.allowed("k").permits(State::Absent) && history.allowed("k").permits(State::Holds(second))
        );
        assert_eq!((history.acknowledged, history.unknown), (1, 2));
    }
}
