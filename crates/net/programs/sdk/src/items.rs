//! An async stream of items for SDK languages: events, entries, changes or responses.
//!
//! Invariants:
//! - A cancelled read loses no item.
//! - An error ends the stream after the items before it.
//! - Closing the stream wakes a waiting reader.

use std::sync::Arc;

use futures_util::stream::{BoxStream, StreamExt};
use futures_util::{FutureExt, Stream};
use tokio::sync::{Mutex, watch};

use crate::limits::MAX_ITEMS_AT_ONCE;
use crate::{Error, Value, operations};

struct State {
    /// `None` once it is over.
    source: Option<BoxStream<'static, Result<Value, Error>>>,
    /// An error that came behind items.
    failed: Option<Error>,
}

/// A stream of events, entries, changes or responses.
pub struct Items {
    state: Mutex<State>,
    is_closed: watch::Sender<bool>,
}

impl Items {
    /// The items of a stream.
    pub fn new<T: Into<Value>>(
        source: impl Stream<Item = Result<T, Error>> + Send + 'static,
    ) -> Arc<Self> {
        let source = source.map(|item| item.map(Into::into)).boxed();
        let state = Mutex::new(State { source: Some(source), failed: None });
        Arc::new(Self { state, is_closed: watch::Sender::new(false) })
    }

    /// Waits for an item. Returns all items that are ready, or an empty list at the end.
    async fn next(&self, most: Option<usize>) -> Result<Vec<Value>, Error> {
        let most = most.unwrap_or(1).clamp(1, MAX_ITEMS_AT_ONCE);
        let mut is_closed = self.is_closed.subscribe();
        tokio::select! {
            biased;
            _ = is_closed.wait_for(|is_closed| *is_closed) => Ok(Vec::new()),
            items = async { self.state.lock().await.next(most).await } => items,
        }
    }

    async fn close(&self) {
        self.is_closed.send_replace(true);
        let mut state = self.state.lock().await;
        (state.source, state.failed) = (None, None);
    }
}

impl State {
    async fn next(&mut self, most: usize) -> Result<Vec<Value>, Error> {
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        let Some(source) = &mut self.source else { return Ok(Vec::new()) };
        let mut items = Vec::new();
        let mut next = source.next().await;
        loop {
            match next {
                Some(Ok(item)) => items.push(item),
                end => {
                    self.source = None;
                    let Some(Err(error)) = end else { return Ok(items) };
                    if items.is_empty() {
                        return Err(error);
                    }
                    self.failed = Some(error);
                    return Ok(items);
                }
            }
            if items.len() >= most {
                return Ok(items);
            }
            // No await follows an item that was taken, so none is lost.
            match source.next().now_or_never() {
                Some(found) => next = found,
                None => return Ok(items),
            }
        }
    }
}

operations! {
    "Stream": Items as items {
        next(most: Option<usize>) => items.next(most).await;
        close() => {
            items.close().await;
            Ok(())
        };
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;
    use crate::ErrorKind;

    #[tokio::test]
    async fn an_error_comes_behind_the_items_before_it() {
        let fault = Error::new(ErrorKind::Internal, "broken");
        let items = Items::new(stream::iter([Ok(1_u64), Ok(2), Err(fault.clone()), Ok(3)]));
        assert_eq!(format!("{:?}", items.next(Some(9)).await.unwrap()), "[1, 2]");
        assert_eq!(items.next(None).await.unwrap_err(), fault);
        assert!(items.next(None).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn a_closed_stream_ends_its_reader() {
        let items = Items::new(stream::pending::<Result<u64, Error>>());
        let reader = items.clone();
        let reader = tokio::spawn(async move { reader.next(None).await });
        tokio::task::yield_now().await;
        items.close().await;
        assert!(reader.await.unwrap().unwrap().is_empty());
    }
}
