//! Typed calls and streams between two processes, beside tonic with the same bodies. The mesh encrypts, tonic
//! runs without TLS.

use std::convert::Infallible;
use std::process::Child;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use net_node::{Client, PeerAddr, RpcFailure, RpcSender};
use serde::{Deserialize, Serialize};
use tonic::body::BoxBody;
use tonic::codec::ProstCodec;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, BoxStream, Context, Poll, Service, http};
use tonic::transport::{Channel, Server};

use crate::limits::start_peer;
use crate::measure::{Outcome, Plan, Series};
use crate::rpc::{node, runtime};

const IN_FLIGHT: usize = 64;
const BODY: Bytes = Bytes::from_static(&[7; 32]);
const CHUNK: Bytes = Bytes::from_static(&[7; 1 << 10]);

/// One message for both.
#[derive(Clone, PartialEq, prost::Message, Serialize, Deserialize)]
struct Body {
    #[prost(bytes = "bytes", tag = "1")]
    data: Bytes,
}

/// The other process of ours: prints its identity and address.
pub(crate) async fn serve_typed() {
    let node = node(2);
    let chunks = async |_, _: Body, mut out: RpcSender<Body>| -> Result<(), RpcFailure> {
        out.send_all(stream::repeat(Body { data: CHUNK })).await?;
        Ok(())
    };
    let service = node.service("bench").unary("echo", async |_, body: Body| Ok(body));
    let _served = service.server_stream("chunks", chunks).start().unwrap();
    println!("{} {}", node.entity_id(), node.local_addr());
    std::future::pending::<()>().await;
}

#[derive(Clone)]
struct Tonic;

impl tonic::server::NamedService for Tonic {
    const NAME: &'static str = "bench";
}

impl tonic::server::UnaryService<Body> for Tonic {
    type Response = Body;
    type Future = BoxFuture<tonic::Response<Body>, tonic::Status>;

    fn call(&mut self, request: tonic::Request<Body>) -> Self::Future {
        Box::pin(async { Ok(tonic::Response::new(request.into_inner())) })
    }
}

impl tonic::server::ServerStreamingService<Body> for Tonic {
    type Response = Body;
    type ResponseStream = BoxStream<Body>;
    type Future = BoxFuture<tonic::Response<Self::ResponseStream>, tonic::Status>;

    fn call(&mut self, _: tonic::Request<Body>) -> Self::Future {
        let chunks = stream::repeat(Body { data: CHUNK }).map(Ok);
        Box::pin(async { Ok(tonic::Response::new(Box::pin(chunks) as BoxStream<Body>)) })
    }
}

impl Service<http::Request<BoxBody>> for Tonic {
    type Response = http::Response<BoxBody>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<BoxBody>) -> Self::Future {
        Box::pin(async move {
            let mut grpc = tonic::server::Grpc::new(ProstCodec::<Body, Body>::default());
            Ok(match request.uri().path() {
                "/bench/echo" => grpc.unary(Tonic, request).await,
                _ => grpc.server_streaming(Tonic, request).await,
            })
        })
    }
}

/// The other process of tonic: prints its address.
pub(crate) async fn serve_tonic() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    drop(listener);
    println!("{addr}");
    Server::builder().tcp_nodelay(true).add_service(Tonic).serve(addr).await.unwrap();
}

/// A client of each, and their processes.
struct Pair {
    ours: Client,
    tonic: Channel,
    processes: [Child; 2],
}

impl Pair {
    async fn start() -> Self {
        let (ours, line) = start_peer("rpc-typed");
        let (entity, addr) = line.split_once(' ').unwrap();
        let addr = PeerAddr::direct(entity.parse().unwrap(), addr.parse().unwrap());
        let node = node(1);
        let peer = node.connect(&addr).await.unwrap();
        let (tonic, line) = start_peer("tonic");
        let endpoint = Channel::from_shared(format!("http://{line}")).unwrap().tcp_nodelay(true);
        let channel = loop {
            if let Ok(channel) = endpoint.connect().await {
                break channel;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        Self { ours: node.client("bench").at(peer), tonic: channel, processes: [ours, tonic] }
    }

    fn stop(mut self) {
        for process in &mut self.processes {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }
}

/// Calls one after the other in each of many tasks. Returns how many, and the rate.
async fn calls<F: Future<Output = Body> + Send>(
    time: Duration,
    call: impl Fn(Body) -> F + Clone + Send + 'static,
) -> (u64, f64) {
    let start = Instant::now();
    let callers = (0..IN_FLIGHT).map(|_| {
        let call = call.clone();
        tokio::spawn(async move {
            let mut done = 0u64;
            while start.elapsed() < time {
                assert_eq!(call(Body { data: BODY }).await.data, BODY);
                done += 1;
            }
            done
        })
    });
    let mut done = 0;
    for caller in callers.collect::<Vec<_>>() {
        done += caller.await.unwrap();
    }
    (done, done as f64 / start.elapsed().as_secs_f64())
}

async fn call_tonic(channel: Channel, body: Body) -> Body {
    let mut grpc = tonic::client::Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<Body, Body>::default();
    let path = PathAndQuery::from_static("/bench/echo");
    grpc.unary(tonic::Request::new(body), path, codec).await.unwrap().into_inner()
}

/// 64 unary calls in flight.
pub(crate) fn unary(plan: &Plan) -> Outcome {
    runtime().block_on(async {
        let pair = Pair::start().await;
        let client = pair.ours.clone();
        let channel = pair.tonic.clone();
        let ours = move |body: Body| {
            let client = client.clone();
            async move { client.call::<Body, Body>("echo", &body).await.unwrap() }
        };
        let tonic = move |body: Body| call_tonic(channel.clone(), body);
        calls(plan.round_time / 4, ours.clone()).await;
        calls(plan.round_time / 4, tonic.clone()).await;
        let mut of_ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for _ in 0..plan.rounds {
            let (done, rate) = calls(plan.round_time, ours.clone()).await;
            n += done;
            of_ours.push(rate);
            base.push(calls(plan.round_time, tonic.clone()).await.1);
        }
        pair.stop();
        let base_name = "tonic without TLS";
        Outcome { ours: of_ours, base, base_name, unit: "/s", n, notes: Vec::new() }
    })
}

/// Reads a stream for a time. Returns how many messages, and MB/s.
async fn read<E: std::fmt::Debug>(
    time: Duration,
    mut chunks: impl stream::Stream<Item = Result<Body, E>> + Unpin,
) -> (u64, f64) {
    let start = Instant::now();
    let mut count = 0u64;
    while start.elapsed() < time {
        assert_eq!(chunks.next().await.unwrap().unwrap().data.len(), CHUNK.len());
        count += 1;
    }
    (count, (count * CHUNK.len() as u64) as f64 / start.elapsed().as_secs_f64() / 1e6)
}

/// A server's stream of chunks of 1 KiB.
pub(crate) fn streaming(plan: &Plan) -> Outcome {
    runtime().block_on(async {
        let pair = Pair::start().await;
        let mut ours = Series::default();
        let mut base = Series::default();
        let mut n = 0;
        for round in 0..=plan.rounds {
            let empty = Body { data: Bytes::new() };
            let chunks = pair.ours.server_stream::<Body, Body>("chunks", &empty).await.unwrap();
            let (count, our_rate) = read(plan.round_time, chunks).await;
            let mut grpc = tonic::client::Grpc::new(pair.tonic.clone());
            grpc.ready().await.unwrap();
            let path = PathAndQuery::from_static("/bench/chunks");
            let codec = ProstCodec::<Body, Body>::default();
            let request = tonic::Request::new(empty);
            let chunks = grpc.server_streaming(request, path, codec).await.unwrap().into_inner();
            let (_, base_rate) = read(plan.round_time, chunks).await;
            // The first round warms both up.
            if round > 0 {
                n += count;
                ours.push(our_rate);
                base.push(base_rate);
            }
        }
        pair.stop();
        let base_name = "tonic without TLS";
        Outcome { ours, base, base_name, unit: "MB/s", n, notes: Vec::new() }
    })
}
