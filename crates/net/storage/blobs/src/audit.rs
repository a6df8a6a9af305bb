//! Describes deletions and policy changes for the audit log.

use net_node::NodeId;
use net_reconcile::Failed;

use crate::protocol::{Collect, Release, SetPolicy};
use crate::{BlobError, Tier};

/// A verb in the present and in the past, and its object. `None` if nothing changes.
pub(crate) type Words = Option<([&'static str; 2], String)>;

impl From<&BlobError> for Failed {
    fn from(error: &BlobError) -> Self {
        match error {
            BlobError::NotFound(_) | BlobError::Invalid(_) => Self::Invalid,
            BlobError::Denied(_) | BlobError::InUse(_) => Self::Denied,
            _ => Self::Uncertain,
        }
    }
}

pub(crate) fn release(Release { blob, name, .. }: &Release) -> Words {
    let name = name.as_ref().map(|name| format!(" as {name:?}")).unwrap_or_default();
    Some((["unpin", "unpinned"], format!("the blob {blob}{name}")))
}

pub(crate) fn collect(collect: &Collect) -> Words {
    (!collect.is_dry).then(|| (["delete", "deleted"], "the blobs that nothing keeps".to_owned()))
}

pub(crate) fn forget(node: &u64) -> Words {
    Some((["forget", "forgot"], format!("the blobs on {}", NodeId(*node))))
}

pub(crate) fn set_policy(SetPolicy { prefix, policy, .. }: &SetPolicy) -> Words {
    let object = format!("the policy of the blobs {prefix:?}");
    Some(match policy.as_ref().map(|policy| &policy.tier) {
        None => (["remove", "removed"], object),
        Some(Tier::Shards(code)) => (["set"; 2], format!("{object} to shards {code}")),
        Some(Tier::Cold(cold_store)) => {
            (["set"; 2], format!("{object} to {:?}", cold_store.location))
        }
    })
}
