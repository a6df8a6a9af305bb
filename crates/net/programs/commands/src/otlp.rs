//! Exports the spans of a node by OTLP over HTTP, if OpenTelemetry's environment variables ask for it.
//!
//! The messages are the part of <https://opentelemetry.io/docs/specs/otlp/> that these spans need.
//!
//! Invariant: a slow or missing receiver costs spans, and delays no request.

use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use net_node::spans;
use prost::Message;
use rand_core::{OsRng, RngCore};

/// Maximum number of spans that wait for their export, with about 200 bytes each.
const MAX_QUEUED_SPANS: usize = 8_192;
/// Time for which spans are collected for one request.
const BATCH_TIME: Duration = Duration::from_millis(500);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Message)]
struct ExportRequest {
    #[prost(message, required, tag = 1)]
    resource_spans: ResourceSpans,
}

#[derive(Message)]
struct ResourceSpans {
    #[prost(message, required, tag = 1)]
    resource: Resource,
    #[prost(message, required, tag = 2)]
    scope_spans: ScopeSpans,
}

#[derive(Clone, Message)]
struct Resource {
    #[prost(message, repeated, tag = 1)]
    attributes: Vec<Attribute>,
}

#[derive(Clone, Message)]
struct Attribute {
    #[prost(string, tag = 1)]
    key: String,
    /// An `AnyValue` with a text has the layout of protobuf's wrapper for texts.
    #[prost(message, required, tag = 2)]
    value: String,
}

#[derive(Message)]
struct ScopeSpans {
    #[prost(message, repeated, tag = 2)]
    spans: Vec<Span>,
}

#[derive(Message)]
struct Span {
    #[prost(bytes, tag = 1)]
    trace_id: Vec<u8>,
    #[prost(bytes, tag = 2)]
    id: Vec<u8>,
    #[prost(bytes, tag = 4)]
    parent_id: Vec<u8>,
    #[prost(string, tag = 5)]
    name: String,
    #[prost(fixed64, tag = 7)]
    start_ns: u64,
    #[prost(fixed64, tag = 8)]
    end_ns: u64,
    #[prost(message, tag = 15)]
    status: Option<Status>,
}

#[derive(Message)]
struct Status {
    #[prost(string, tag = 2)]
    message: String,
    /// 2 is an error.
    #[prost(int32, tag = 3)]
    code: i32,
}

impl From<spans::Span> for Span {
    fn from(span: spans::Span) -> Self {
        let nanos = |time: SystemTime| {
            time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
        };
        Self {
            trace_id: span.parent.trace_id.to_be_bytes().into(),
            id: OsRng.next_u64().to_be_bytes().into(),
            parent_id: span.parent.span_id.to_be_bytes().into(),
            name: span.name,
            start_ns: nanos(span.start),
            end_ns: nanos(span.end),
            status: span.error.map(|message| Status { message, code: 2 }),
        }
    }
}

fn setting(name: &str) -> Option<String> {
    std::env::var(format!("OTEL_{name}")).ok().filter(|text| !text.is_empty())
}

/// The pairs of a setting such as `a=1,b=x%20y`.
fn pairs(name: &str) -> Vec<(String, String)> {
    let text = setting(name).unwrap_or_default();
    let decode = |text: &str| {
        percent_encoding::percent_decode_str(text.trim()).decode_utf8_lossy().into_owned()
    };
    text.split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (decode(key), decode(value)))
        .collect()
}

/// Starts the exporter if `OTEL_EXPORTER_OTLP_ENDPOINT` or `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT` is set.
pub fn start() {
    let base = setting("EXPORTER_OTLP_ENDPOINT")
        .map(|it| format!("{}/v1/traces", it.trim_end_matches('/')));
    let is_off = setting("SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
        || setting("TRACES_EXPORTER").is_some_and(|it| !it.contains("otlp"));
    if let Some(url) = setting("EXPORTER_OTLP_TRACES_ENDPOINT").or(base).filter(|_| !is_off) {
        let (queue, queued) = sync_channel(MAX_QUEUED_SPANS);
        spans::export_to(queue);
        std::thread::spawn(move || export(&url, &queued));
    }
}

fn export(url: &str, queued: &Receiver<spans::Span>) {
    let config = ureq::Agent::config_builder().tls_config(net_objects::client_tls(None));
    let agent: ureq::Agent = config.timeout_global(Some(REQUEST_TIMEOUT)).build().into();
    let headers = [pairs("EXPORTER_OTLP_HEADERS"), pairs("EXPORTER_OTLP_TRACES_HEADERS")].concat();
    let mut attributes =
        std::collections::BTreeMap::from([("service.name".to_owned(), "aspen".to_owned())]);
    attributes.insert("host.name".to_owned(), net_node::host_name());
    attributes.extend(pairs("RESOURCE_ATTRIBUTES"));
    attributes.extend(setting("SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
    let resource = Resource {
        attributes: attributes.into_iter().map(|(key, value)| Attribute { key, value }).collect(),
    };
    let mut is_failing = false;
    while let Ok(first) = queued.recv() {
        std::thread::sleep(BATCH_TIME);
        let spans = std::iter::once(first).chain(queued.try_iter().take(MAX_QUEUED_SPANS));
        let scope_spans = ScopeSpans { spans: spans.map(Span::from).collect() };
        let body = ExportRequest {
            resource_spans: ResourceSpans { resource: resource.clone(), scope_spans },
        };
        let request = headers
            .iter()
            .fold(agent.post(url), |request, (name, value)| request.header(name, value));
        let sent = request.content_type("application/x-protobuf").send(body.encode_to_vec());
        if let (Err(error), false) = (&sent, is_failing) {
            tracing::warn!(target: "net::traces", %error, "cannot export spans. The endpoint must speak OTLP over HTTP, usually on port 4318");
        }
        is_failing = sent.is_err();
    }
}
