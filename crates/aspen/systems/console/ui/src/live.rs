//! Keeps a page of the web console up to date with server-sent events, by running the page's handler again. So
//! a page needs no second template, and each update checks the session and the rights again.
//!
//! Events: `page` has the HTML, `same` says that it is unchanged, and `problem` has the reason why there is
//! none.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;

use aspen_api::{ApiError, ErrorCode};
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::middleware::Next;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::stream::unfold;
use net_types::lock;

use crate::guard::Guard;
use crate::limits::{LIVE_INTERVAL, MAX_LIVE_PAGES, MAX_TEAM_LIVE_PAGES};
use crate::{Page, Person, Stop, frame};

/// The open streams of this process, by team.
static STREAMS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

struct Slot(String);

impl Slot {
    fn take(person: &Person) -> Option<Self> {
        let team = format!("{} {:?}", person.is_admin(), person.team());
        let mut streams = lock(&STREAMS);
        let own = streams.get(&team).copied().unwrap_or(0);
        let has_capacity = own < MAX_TEAM_LIVE_PAGES
            && (person.is_admin() || streams.values().sum::<usize>() < MAX_LIVE_PAGES);
        has_capacity.then(|| {
            streams.insert(team.clone(), own + 1);
            Self(team)
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut streams = lock(&STREAMS);
        streams.entry(self.0.clone()).and_modify(|count| *count -= 1);
        streams.retain(|_, count| *count > 0);
    }
}

struct Follower {
    guard: Guard,
    request: Parts,
    next: Next,
    sent: Option<blake3::Hash>,
    is_over: bool,
}

impl Follower {
    async fn look(&mut self) -> (Person, Event) {
        let request = Request::from_parts(self.request.clone(), Body::empty());
        let (person, response) = self.guard.run(request, self.next.clone()).await;
        let (name, data) =
            match (response.extensions().get::<Page>(), response.extensions().get::<ApiError>()) {
                (Some(page), _) => {
                    let html = frame::content(page).0;
                    let hash = blake3::hash(html.as_bytes());
                    self.is_over = !html.contains("data-live");
                    if self.sent.replace(hash) == Some(hash) {
                        ("same", "-".to_owned())
                    } else {
                        ("page", html)
                    }
                }
                (None, error) => {
                    self.is_over = true;
                    let message =
                        error.map(|error| error.message.clone()).filter(|text| !text.is_empty());
                    (
                        "problem",
                        message.unwrap_or_else(|| "load the page again, or log in".to_owned()),
                    )
                }
            };
        (person, Event::default().event(name).data(data.replace('\r', "")))
    }
}

pub(crate) async fn follow(guard: Guard, request: Parts, next: Next) -> Response {
    let mut follower = Follower { guard, request, next, sent: None, is_over: false };
    let (person, first) = follower.look().await;
    let Some(slot) = Slot::take(&person) else {
        return Stop::from(ApiError::new(ErrorCode::AtCapacity, "too many pages are open"))
            .into_response();
    };
    let events = unfold((follower, Some(first), slot), |(mut follower, first, slot)| async move {
        let event = match first {
            Some(first) => first,
            None if follower.is_over || follower.guard.site.member.is_draining() => {
                return None;
            }
            None => {
                tokio::time::sleep(LIVE_INTERVAL).await;
                follower.look().await.1
            }
        };
        Some((Ok::<_, Infallible>(event), (follower, None, slot)))
    });
    // nginx would hold the events back.
    ([("x-accel-buffering", "no")], Sse::new(events)).into_response()
}
