//! Lists the units that have no good copy.

use net_health::Condition;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Monitor;
use super::limits::{MAX_LOST_UNITS, SURVEY_WAIT};

/// Where a list of lost units continues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    dataset: usize,
    after: Option<Vec<u8>>,
}

/// A unit that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostUnit {
    /// What users call such a thing, such as `object`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// Whether it is lost, or may be on a silent node.
    pub condition: Condition,
}

/// Some lost units.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LostPage {
    /// The units. There may be none although more follow.
    pub units: Vec<LostUnit>,
    /// How many units were checked for this page.
    pub checked: u64,
    /// Why a dataset could not be listed to its end, so that units may be missing.
    pub failures: Vec<String>,
    /// Where the next page begins, if there is one.
    pub next: Option<Cursor>,
}

impl Monitor {
    /// The next units that cannot be read. Returns within a few seconds.
    #[net_task::boxed]
    pub async fn lost(&self, mut at: Cursor) -> LostPage {
        let mut lost = LostPage::default();
        let begun = Instant::now();
        while let Some(dataset) = self.datasets().get(at.dataset) {
            if lost.units.len() >= MAX_LOST_UNITS || begun.elapsed() >= SURVEY_WAIT {
                return LostPage { next: Some(at), ..lost };
            }
            let page = dataset.list(at.after.take()).await.unwrap_or_else(|why| {
                lost.failures.push(format!("cannot list the {}: {why}", dataset.name()));
                net_health::Page::default()
            });
            lost.checked += page.units.len() as u64;
            for unit in page.units {
                let kind = unit.kind.to_owned();
                let condition = unit.condition(&page.silent);
                if condition >= Condition::Unreachable {
                    lost.units.push(LostUnit { kind, name: unit.name, condition });
                }
            }
            at =
                Cursor { dataset: at.dataset + usize::from(page.next.is_none()), after: page.next };
        }
        lost
    }
}
