//! Code that `aspen blob scrub` and `aspen log scrub` share: waits for all nodes, and describes a scrub.

use std::collections::BTreeMap;
use std::time::Duration;

use net_blobs::ScrubStatus;
use net_node::NodeId;

/// Time between two questions how far the nodes are. Their answers also move the progress bar.
const LOOK: Duration = Duration::from_millis(250);

type ByNode<T, E> = BTreeMap<NodeId, Result<T, E>>;

/// The scrub of a node with `count` blobs or logs, in a few words.
pub(crate) fn summary(scrub: ScrubStatus, count: u64, items: &str) -> String {
    let ago_ms = scrub.ended_ms.map(|ended_ms| net_node::wall_clock().0.saturating_sub(ended_ms));
    match (scrub.is_running, ago_ms.map(Duration::from_millis)) {
        (true, _) => format!("at {} of {count} {items}", scrub.items),
        (false, Some(ago)) => format!("{} ago", indicatif::HumanDuration(ago)),
        (false, None) => "never".to_owned(),
    }
}

/// Waits until no node that answers runs the pass that it has `begun`. A node that has lost its pass gets a
/// `fault` in place of its usage.
pub(crate) async fn wait<U, E, F: Future<Output = Result<ByNode<U, E>, E>>>(
    begun: &ByNode<u64, E>,
    ask: impl Fn() -> F,
    scrub: fn(&U) -> ScrubStatus,
    fault: fn(String) -> E,
) -> Result<ByNode<U, E>, E> {
    loop {
        let mut usages = ask().await?;
        for node in begun.keys() {
            let gone = || Err(fault("it has stopped during the scrub".to_owned()));
            usages.entry(*node).or_insert_with(gone);
        }
        for (node, usage) in &mut usages {
            let covers =
                |it: &U| matches!(begun.get(node), Some(Ok(pass)) if scrub(it).covers(*pass));
            if usage.as_ref().is_ok_and(|usage| !covers(usage)) {
                *usage =
                    Err(fault("it has started during the scrub. Run the command again".into()));
            }
        }
        if usages.values().flatten().all(|usage| !scrub(usage).is_running) {
            return Ok(usages);
        }
        tokio::time::sleep(LOOK).await;
    }
}
