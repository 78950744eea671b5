//! The limit on the CPU time that one request may spend in policy evaluation.
//!
//! Tenants write both the policies and the requests, and evaluation runs on the async runtime. Its cost is a product
//! (statements × values × text length × object keys), so size limits alone do not keep it small. All work is therefore counted
//! in steps of roughly 10 ns. A request starts with a fixed budget and gets a little more for each decision, up to a maximum.
//!
//! When the budget runs out, matching stops early and its results are meaningless. [`Evaluator`](super::Evaluator) then denies
//! that decision and all later ones of the request, so a Deny statement is never skipped.

use super::key::{ConditionKey, Fact, Facts};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;

/// Enough for one decision under all the policies that IAM's quotas allow a user.
const INITIAL_STEPS: usize = 500_000;
/// Enough to compare one object key with several thousand resource prefixes.
const STEPS_PER_DECISION: usize = 10_000;
const STEPS_MAX: usize = 10_000_000;

/// A condition's id, [`Facts::caller_version`] and [`Context::hides_username`].
type CacheKey = (u64, u64, bool);

/// The steps that remain for one request, and its cache of condition results.
#[derive(Debug)]
pub(super) struct Budget {
    remaining: Cell<usize>,
    granted: usize,
    is_exhausted: Cell<bool>,
    /// Set when the current decision needed a policy variable that has several values.
    saw_ambiguous_variable: Cell<bool>,
    /// Set when the current statement needed a policy variable whose value is known only later in the request.
    pub(super) saw_unknown_variable: Cell<bool>,
    conditions: RefCell<HashMap<CacheKey, Option<bool>>>,
}

impl Default for Budget {
    fn default() -> Self {
        Self::of(INITIAL_STEPS)
    }
}

impl Budget {
    fn of(steps: usize) -> Self {
        Self {
            remaining: Cell::new(steps),
            granted: steps,
            is_exhausted: Cell::new(false),
            saw_ambiguous_variable: Cell::new(false),
            saw_unknown_variable: Cell::new(false),
            conditions: RefCell::default(),
        }
    }

    /// For matching against short constants, where the size of the policy bounds the work.
    pub(super) fn unlimited() -> Self {
        Self::of(usize::MAX)
    }

    pub(super) fn begin_decision(&mut self) {
        let more = STEPS_PER_DECISION.min(STEPS_MAX.saturating_sub(self.granted));
        self.granted += more;
        *self.remaining.get_mut() += more;
        self.saw_ambiguous_variable.set(false);
    }

    /// Returns false if the budget has run out, now or earlier.
    pub(super) fn spend(&self, steps: usize) -> bool {
        match self.remaining.get().checked_sub(steps) {
            Some(remaining) => self.remaining.set(remaining),
            None => self.is_exhausted.set(true),
        }
        !self.is_exhausted()
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.is_exhausted.get()
    }

    pub(super) fn note_ambiguous_variable(&self) {
        self.saw_ambiguous_variable.set(true);
    }

    /// Whether every comparison of the current decision had a definite result.
    pub(super) fn is_conclusive(&self) -> bool {
        !self.is_exhausted() && !self.saw_ambiguous_variable.get()
    }
}

/// The state that is needed to evaluate patterns and conditions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context<'a> {
    facts: &'a dyn Facts,
    pub(super) budget: &'a Budget,
    /// Whether `aws:username` is treated as absent.
    hides_username: bool,
}

impl<'a> Context<'a> {
    pub(super) fn new(facts: &'a dyn Facts, budget: &'a Budget) -> Self {
        Self {
            facts,
            budget,
            hides_username: false,
        }
    }

    pub(super) fn without_username(self) -> Self {
        Self {
            hides_username: true,
            ..self
        }
    }

    /// Looks up a key, and charges the budget for the lookup and for validating or copying the values.
    pub(super) fn fact(&self, key: &ConditionKey) -> Fact<'a> {
        if !self.budget.spend(key.lookup_steps()) || (self.hides_username && *key == ConditionKey::Username) {
            return Fact::Absent;
        }
        let fact = self.facts.fact(key);
        self.budget
            .spend(fact.values().iter().map(|value| 1 + value.len() / 16).sum());
        fact
    }

    /// Evaluates the request-wide condition with this id only once per request.
    pub(super) fn cached(&self, id: u64, evaluate: impl FnOnce() -> Option<bool>) -> Option<bool> {
        let key = (id, self.facts.caller_version(), self.hides_username);
        self.budget.spend(3);
        let cached = self.budget.conditions.borrow().get(&key).copied();
        cached.unwrap_or_else(|| {
            let result = evaluate();
            if self.budget.is_conclusive() {
                self.budget.conditions.borrow_mut().insert(key, result);
            }
            result
        })
    }
}
