//! The `aspen channel pub` and `aspen channel sub` commands.

mod args;

use std::pin::pin;
use std::time::Duration;

pub use args::{Publish, Subscribe};
use net_node::{
    ChannelConfig, Item, Published, Publisher, RegisterError, SubscribeError, SubscribeOptions,
    Subscription,
};
use net_types::limits::MAX_CHANNEL_EVENT_BYTES;
use serde_json::json;

use crate::input::{read_file, stdin_lines, text_or_base64, unreadable};
use crate::{Exit, Failure, Mesh, Printer, output_closed, stop_signal};

/// Time to wait for acknowledgements after the last event, unless --timeout is given. A killed subscriber is
/// detected after 15 s, and then another member of its group gets the events that it had not read.
const FLUSH_TIME: Duration = Duration::from_secs(30);

/// Time for publishers to hear that a subscriber ends. A publisher that has stopped does not answer.
const LAST_EVENTS: Duration = Duration::from_secs(2);

/// Longest time between two subscribers that join a new channel.
const NEXT_SUBSCRIBER: Duration = Duration::from_millis(500);

/// Time between two counts of the subscribers.
const COUNT_INTERVAL: Duration = Duration::from_millis(5);

/// Waits for the subscribers that the command asks for, and then until no more join. Subscribers announce
/// nothing, so a publisher cannot know whether one is still on its way.
async fn await_subscribers(publisher: &Publisher, options: &Publish) -> Result<(), Failure> {
    let Publish { channel, subscribers, wait, .. } = options;
    let enough = async {
        publisher.subscribed().await;
        while publisher.subscribers() < subscribers.get() {
            tokio::time::sleep(COUNT_INTERVAL).await;
        }
    };
    if tokio::time::timeout(*wait, enough).await.is_err() {
        let found = match publisher.subscribers() {
            0 => "no subscriber".to_owned(),
            count => format!("only {count} of {subscribers} subscribers"),
        };
        let message = format!(
            "{found} for {channel} within {wait:?}. Start `aspen channel sub {channel}`, or wait longer with --wait"
        );
        return Err(Failure::new(Exit::NotFound, message));
    }
    let mut known = 0;
    while publisher.subscribers() > known {
        known = publisher.subscribers();
        tokio::time::sleep(NEXT_SUBSCRIBER).await;
    }
    Ok(())
}

/// `pub`. The node of `mesh` must hear what other nodes announce.
pub async fn publish(mesh: &Mesh, options: &Publish, printer: &Printer) -> Result<(), Failure> {
    let config = ChannelConfig::new(&options.channel).map_err(|e| Failure::usage(e.to_string()))?;
    let file = options.file.as_ref().map(|path| read_file(path, MAX_CHANNEL_EVENT_BYTES));
    let file = file.transpose()?;
    let metadata = options.metadata.with_key(None)?;
    let publisher = mesh.node.publisher(config).map_err(|error| match error {
        RegisterError::NoRight(_) => Failure::new(Exit::Denied, error.to_string()),
        RegisterError::Taken(_) | RegisterError::TooMany => Failure::other(error.to_string()),
    })?;
    let mut count = 0u64;
    let mut last = Published::default();
    let mut send = async |event: &[u8]| {
        publisher.ready().await;
        last = publisher
            .publish_with(&metadata, &[event.to_vec().into()])
            .map_err(|error| Failure::usage(error.to_string()))?;
        count += 1;
        Ok::<(), Failure>(())
    };
    let sent = async {
        await_subscribers(&publisher, options).await?;
        for event in &options.events {
            send(event.as_encoded_bytes()).await?;
        }
        if let Some(event) = &file {
            return send(event).await;
        }
        if options.events.is_empty() {
            printer.progress("type one event per line; Ctrl-D ends");
            let mut lines = stdin_lines(MAX_CHANNEL_EVENT_BYTES);
            while let Some(line) = lines.recv().await {
                send(&line.map_err(|error| unreadable("stdin", &error))?).await?;
            }
        }
        Ok(())
    };
    let sent = tokio::select! {
        sent = sent => sent,
        stopped = stop_signal() => stopped,
    };
    // What came before a fault reaches the subscribers as well.
    let left = publisher.flush(mesh.work_time.unwrap_or(FLUSH_TIME)).await;
    if count > 0 || sent.is_ok() {
        printer.record(&json!({
            "published": count,
            "subscribers": last.subscribers,
            "unacknowledged": left,
        }))?;
    }
    sent?;
    if count < options.events.len() as u64 {
        return Err(Failure::other("stopped before all events were published"));
    }
    match left {
        0 => Ok(()),
        _ => {
            let message = format!(
                "{left} events did not reach every subscriber. If one is offline and may return, wait longer with \
                 --timeout"
            );
            Err(Failure::new(Exit::Timeout, message))
        }
    }
}

/// `sub`.
#[net_task::boxed(?Send)]
pub async fn subscribe(mesh: &Mesh, options: &Subscribe, printer: &Printer) -> Result<(), Failure> {
    let group = SubscribeOptions { group: options.group.clone(), ..SubscribeOptions::default() };
    let mut stopped = pin!(stop_signal());
    let closed = output_closed();
    let received = async {
        let events = tokio::select! {
            events = mesh.node.subscribe(&options.channel, group) => events,
            stopped = &mut stopped => return stopped,
        };
        let mut events = events.map_err(|error| match error {
            SubscribeError::Name(_) | SubscribeError::Group => Failure::usage(error.to_string()),
            SubscribeError::NoRight(_) => Failure::new(Exit::Denied, error.to_string()),
            _ => Failure::other(error.to_string()),
        })?;
        let mut left = options.count;
        while left != Some(0) {
            let item = tokio::select! {
                biased;
                stopped = &mut stopped => {
                    stopped?;
                    events.stop();
                    return finish(&mut events, options, left, printer).await;
                }
                item = events.next() => item,
            };
            let Some(item) = item else { break };
            if is_filtered(&item, options) {
                continue;
            }
            left = left.map(|left| left - u64::from(matches!(item, Item::Event { .. })));
            if !show(&item, printer)? {
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        received = received => received,
        () = closed => Ok(()),
    }
}

/// Prints what publishers count as received, although the subscription has ended.
async fn finish(
    events: &mut Subscription,
    options: &Subscribe,
    mut left: Option<u64>,
    printer: &Printer,
) -> Result<(), Failure> {
    while left != Some(0)
        && let Ok(Some(item)) = tokio::time::timeout(LAST_EVENTS, events.next()).await
    {
        match item {
            _ if is_filtered(&item, options) => continue,
            Item::Event { .. } => left = left.map(|left| left - 1),
            Item::Lost { .. } => {}
            Item::Joined { .. } | Item::Left { .. } | Item::Refused { .. } => continue,
        }
        if !show(&item, printer)? {
            break;
        }
    }
    Ok(())
}

fn is_filtered(item: &Item, options: &Subscribe) -> bool {
    matches!(item, Item::Event { metadata, .. } if !options.subject.matches(metadata.as_deref()))
}

/// Prints an item. Returns false if the reader of stdout has ended.
fn show(item: &Item, printer: &Printer) -> Result<bool, Failure> {
    match item {
        Item::Event { publisher, channel, sequence, payload, metadata, is_again } => {
            let mut value = json!({
                "publisher": publisher.node_id().to_string(),
                "channel": channel.to_string(),
                "sequence": sequence,
                "event": text_or_base64(payload),
            });
            crate::metadata::add_to(&mut value, metadata.as_deref());
            if *is_again {
                value["again"] = json!(true);
            }
            return printer.event(payload, &value);
        }
        Item::Lost { publisher, count } => {
            let publisher = publisher.node_id().to_string();
            let text = format!("lost {count} events from {publisher}");
            return printer.remark(&text, &json!({ "publisher": publisher, "lost": count }));
        }
        Item::Refused { publisher, reason, .. } => {
            let publisher = publisher.node_id().to_string();
            let reason = reason.to_string();
            let text = format!("{publisher} rejects the subscription: {reason}");
            return printer.remark(&text, &json!({ "publisher": publisher, "refused": reason }));
        }
        Item::Joined { publisher, channel } => {
            printer.progress(&format!("{} publishes {channel}", publisher.node_id()));
        }
        Item::Left { publisher, channel, .. } => {
            printer.progress(&format!("{} no longer publishes {channel}", publisher.node_id()));
        }
    }
    Ok(true)
}
