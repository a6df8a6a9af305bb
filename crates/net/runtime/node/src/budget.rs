//! Budgets that limit a node's work in units that handlers choose: model tokens, cents or device time.
//!
//! Every service has limits on its calls and request bytes (`net_types::limits`). Only the handler knows what
//! else a call costs. It charges that cost to a [`Budget`] before it starts, and `?` returns a refusal to the
//! caller.
//!
//! Invariants:
//! - A [`Charge`] is refunded when it is dropped, whether the call ends, panics or is cancelled.
//! - A budget in audit mode rejects nothing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use net_rpc::{RpcFailure, Status};

use crate::MeshNode;

/// What happens beyond a budget's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enforcement {
    /// Charges are refused.
    Enforce,
    /// They are counted and logged, to find a limit that fits.
    AuditOnly,
}

pub(crate) struct Inner {
    pub(crate) name: String,
    pub(crate) limit: u64,
    enforcement: Enforcement,
    pub(crate) used: AtomicU64,
    /// Charges beyond the limit.
    pub(crate) exhausted: AtomicU64,
}

/// Units that the calls of a node may take at the same time. Cheap to clone; metrics show it as long as a
/// clone is left.
#[derive(Clone)]
pub struct Budget(Arc<Inner>);

/// Units that are in use until this is dropped.
#[must_use = "what is charged is given back when this is dropped"]
pub struct Charge {
    budget: Budget,
    units: u64,
}

impl MeshNode {
    /// Makes a budget of `limit` units, which the node's metrics show under its name.
    pub fn budget(&self, name: &str, limit: u64, enforcement: Enforcement) -> Budget {
        let used = AtomicU64::new(0);
        let exhausted = AtomicU64::new(0);
        let budget = Arc::new(Inner { name: name.to_owned(), limit, enforcement, used, exhausted });
        let mut core = self.shared.lock();
        // Of two with one name, the metrics show the newer.
        let is_other = |known: &Weak<Inner>| known.upgrade().is_some_and(|b| b.name != name);
        core.budgets.retain(is_other);
        core.budgets.push(Arc::downgrade(&budget));
        Budget(budget)
    }
}

impl Budget {
    /// Takes units for a call. Beyond the limit the caller is told to ask another node: the error has
    /// [`Status::BACKPRESSURE`] and the kind `budget_exhausted`.
    pub fn charge(&self, units: u64) -> Result<Charge, RpcFailure> {
        let mut charge = Charge { budget: self.clone(), units: 0 };
        charge.add(units)?;
        Ok(charge)
    }

    /// Units in use.
    pub fn used(&self) -> u64 {
        self.0.used.load(Ordering::Relaxed)
    }
}

impl Charge {
    /// Takes more units for the same call, as it turns out to need them. Those that it has stay, whatever comes
    /// of it.
    pub fn add(&mut self, units: u64) -> Result<(), RpcFailure> {
        let Inner { name, limit, enforcement, used, exhausted } = &*self.budget.0;
        let mut is_beyond = false;
        let taken = used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            is_beyond = used.checked_add(units).is_none_or(|sum| sum > *limit);
            let is_taken = !is_beyond || *enforcement == Enforcement::AuditOnly;
            is_taken.then_some(used.saturating_add(units))
        });
        if is_beyond {
            let count = exhausted.fetch_add(1, Ordering::Relaxed) + 1;
            // Ever rarer lines, however often it happens.
            if count.is_power_of_two() {
                tracing::warn!(target: "net::budget", budget = %name, limit, units, count, "exhausted");
            }
        }
        let Ok(before) = taken else {
            let detail = format!("{name} has no {units} of {limit} units left: ask another node");
            return Err(RpcFailure::new(Status::BACKPRESSURE, "budget_exhausted", detail));
        };
        // Callers may name any number, and what is in use has an end.
        self.units += units.min(u64::MAX - before);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.0.used.fetch_sub(self.units, Ordering::Relaxed);
    }
}
