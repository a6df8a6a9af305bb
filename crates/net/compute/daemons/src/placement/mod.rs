//! Chooses the node on which a daemon runs.
//!
//! Each node [reports](report) its daemons and its load. A [`Survey`](score::Survey) of these reports scores
//! each node for a daemon. The same scores place a new daemon, choose the next host after a failure, drive the
//! [`Balancer`], and answer `daemon why`.

mod avoid_list;
mod balancer;
mod cpu;
mod eligibility;
mod report;
mod score;
mod survey;
#[cfg(test)]
mod tests;

pub use avoid_list::Avoided;
pub(crate) use avoid_list::{AvoidList, Offence};
pub(crate) use balancer::Balancer;
pub(crate) use cpu::CpuMeter;
pub(crate) use report::{NodeReport, ReportRequest, report};
pub use score::NodeScore;
pub use survey::Placement;
pub(crate) use survey::{Nodes, candidates, explain};
