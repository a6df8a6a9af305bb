//! Where daemons run.
//!
//! Each node [reports](report) its daemons and how it fares. A [`Survey`](score::Survey) of these reports gives
//! each node a score for a daemon. The same scores place a new daemon, find the next host after a failure, let
//! the [`Balancer`] move daemons, and answer `daemon why`.

mod able;
mod balancer;
mod cpu;
mod report;
mod score;
mod survey;
#[cfg(test)]
mod tests;
mod vitals;

pub(crate) use balancer::Balancer;
pub(crate) use cpu::CpuMeter;
pub(crate) use report::{NodeReport, ReportRequest, report};
pub use score::NodeScore;
pub use survey::Placement;
pub(crate) use survey::{Nodes, candidates, explain};
pub use vitals::Avoided;
pub(crate) use vitals::Vitals;
