//! The forge's web pages for the log and the artifact of a pipeline job.
//!
//! The page of a log is one answer that grows while the job writes, so it is live without a script and without
//! polling. The style sheet keeps its end in view.
//!
//! Invariant: the number of these answers, their time and the bytes of a log are bounded.

use std::convert::Infallible;
use std::sync::Arc;

use aspen_ci::RunJob;
use aspen_ci::limits::MAX_RUN_WAIT_MS;
use aspen_ci::requests::{ReadArtifact, ReadRunLog, RunLog};
use aspen_console_ui::Terminal;
use aspen_forge_server::ApiResult;
use axum::body::Body;
use axum::http::header;
use axum::response::{Html, IntoResponse, Response};
use futures_util::{StreamExt, stream};
use maud::{Markup, PreEscaped, html};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::raw::{self, BYTES, TEXT};
use super::runs::{self, job_badge, job_link};
use crate::layout::{Tab, notice};
use crate::limits::{LIVE_LOG_TIME, MAX_SHOWN_LOG_BYTES};
use crate::text::visible;
use crate::url;
use crate::visit::{Pages, Visit, not_found};

/// Marks where the parts of the page meet. Escaped text never has it. As a comment it also keeps a silent
/// connection open.
const GAP: &str = "<!---->";

async fn find(visit: &Visit, number: u64, word: &str) -> ApiResult<RunJob> {
    let jobs = runs::read(visit, number).await?.jobs;
    let name = url::decode(word);
    let job = jobs.into_iter().find(|job| job.name.as_bytes() == name);
    job.ok_or_else(|| not_found(format!("run {number} has no such job")))
}

/// Reads a log piece by piece.
struct Reader {
    pages: Arc<Pages>,
    request: ReadRunLog,
    bytes: usize,
    _permit: OwnedSemaphorePermit,
}

impl Reader {
    fn new(visit: &Visit, number: u64, job: &RunJob, wait_ms: u64) -> ApiResult<Self> {
        let repo = visit.repo.name.clone();
        let job = job.name.clone();
        let request = ReadRunLog { repo, number, job, from: 0, wait_ms };
        Ok(Self {
            pages: visit.pages.clone(),
            request,
            bytes: 0,
            _permit: visit.pages.log_permit()?,
        })
    }

    /// The next piece, and whether bytes before it were dropped.
    async fn next(&mut self) -> ApiResult<(RunLog, bool)> {
        let log = self.pages.forge.site.others.ask(&self.request).await?;
        let has_gap = log.from > self.request.from;
        self.request.from = log.from + log.bytes.len() as u64;
        self.bytes += log.bytes.len();
        Ok((log, has_gap))
    }
}

pub(crate) async fn log(visit: Visit, number: u64, word: &str) -> ApiResult<Response> {
    let job = find(&visit, number, word).await?;
    let reader = Reader::new(&visit, number, &job, MAX_RUN_WAIT_MS)?;
    let main = html! {
        div.bar {
            h1.grow {
                a href=(visit.links.page(format_args!("runs/{number}"))) { "Run " (number) }
                span.soft { " / " } (visible(&job.name))
            }
            a.button href=(job_link(&visit, number, "text", &job)) { "Raw" }
        }
        div.box { div.log tabindex="0" { pre { (PreEscaped(GAP)) } } (PreEscaped(GAP)) }
    };
    let page = visit.frame(Tab::Runs, &format!("{} · Run {number}", job.name), main);
    let page = page.command(["ci", "logs", &format!("{}/{number}", visit.repo.name), "--follow"]);
    let (headers, page) = page.framed(&visit.console, url::ROOT).await;
    let mut parts = page.split(GAP).map(str::to_owned);
    let [start, middle, end] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let deadline = Instant::now() + LIVE_LOG_TIME;
    let first = Some((reader, Terminal::default(), middle, end));
    let rest = stream::unfold(first, move |state| async move {
        let (mut reader, terminal, middle, end) = state?;
        Some(match advance(&mut reader, terminal, deadline).await {
            Ok((html, Next::Continue(terminal))) => {
                (html + GAP, Some((reader, *terminal, middle, end)))
            }
            Ok((html, Next::End(footer))) => (html + &middle + &footer.0 + &end, None),
            Err(error) => (middle + &interrupted(&visible(error.message)).0 + &end, None),
        })
    });
    let body = stream::iter([start]).chain(rest).map(Ok::<_, Infallible>);
    // The header tells proxies such as nginx to pass each piece on at once.
    Ok((headers, [("x-accel-buffering", "no")], Html(Body::from_stream(body))).into_response())
}

enum Next {
    Continue(Box<Terminal>),
    /// The page ends with this line.
    End(Markup),
}

fn interrupted(reason: &str) -> Markup {
    notice(html! { "The log continues, but " (reason) ". " a href="" { "Load it again" } "." })
}

/// The HTML of the next piece of a log.
async fn advance(
    reader: &mut Reader,
    mut terminal: Terminal,
    deadline: Instant,
) -> ApiResult<(String, Next)> {
    let (log, has_gap) = reader.next().await?;
    let footer = if log.is_complete {
        let note = match reader.bytes {
            _ if log.is_expired => "The log is no longer kept.",
            0 => "The job wrote nothing.",
            _ => "",
        };
        Some(html! { div.head.end { (job_badge(log.state)) small { (note) } } })
    } else if reader.bytes >= MAX_SHOWN_LOG_BYTES {
        Some(interrupted("this page is full"))
    } else {
        (Instant::now() >= deadline).then(|| interrupted("this page has stopped following it"))
    };
    let write = move || {
        let gap = if has_gap { "<mark>Earlier output was dropped.</mark>\n" } else { "" };
        let html = gap.to_owned() + &terminal.push(&log.bytes);
        match footer {
            Some(footer) => (html + &terminal.finish(), Next::End(footer)),
            None => (html, Next::Continue(Box::new(terminal))),
        }
    };
    reader.pages.compute(write).await
}

/// What a job has written so far, as it wrote it.
pub(crate) async fn text(visit: Visit, number: u64, word: &str) -> ApiResult<Response> {
    let job = find(&visit, number, word).await?;
    let pieces =
        stream::try_unfold(Reader::new(&visit, number, &job, 0)?, |mut reader| async move {
            let is_full = reader.bytes >= MAX_SHOWN_LOG_BYTES;
            let bytes = reader.next().await?.0.bytes;
            ApiResult::Ok((!is_full && !bytes.is_empty()).then_some((bytes, reader)))
        });
    Ok(raw::respond(format!("{}.log", job.name).as_bytes(), TEXT, Body::from_stream(pieces)))
}

pub(crate) async fn artifact(visit: Visit, number: u64, word: &str) -> ApiResult<Response> {
    let job = find(&visit, number, word).await?;
    let archive = job.artifact.ok_or_else(|| not_found("this job has no artifact"))?;
    let name = format!("{}-{number}.tar", job.name);
    let request = ReadArtifact { repo: visit.repo.name.clone(), number, job: job.name, from: 0 };
    let first = (visit.forge().clone(), request, visit.pages.artifact_permit()?);
    let pieces = stream::try_unfold(first, |(forge, mut request, permit)| async move {
        let bytes = forge.site.others.ask(&request).await?.bytes;
        request.from += bytes.len() as u64;
        ApiResult::Ok((!bytes.is_empty()).then_some((bytes, (forge, request, permit))))
    });
    let response = raw::respond(name.as_bytes(), BYTES, Body::from_stream(pieces));
    Ok(([(header::CONTENT_LENGTH, archive.bytes)], response).into_response())
}
