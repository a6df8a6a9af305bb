//! What is asked of gateways, and what becomes of their answers.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::num::NonZeroU16;
use std::time::Duration;

use net_portmap::limits::PORTMAP_LEASE;
use net_portmap::{GatewayError, Gateways, Lease, Mapping, Network};

use crate::igd::{Entry, Igd, Tamper};
use crate::router::{Router, natpmp, pcp};

const PORT: u16 = 4_646;

/// Asks a router, and then a gateway that is not there.
fn ask(router: &Router, timeout_ms: u64) -> Gateways {
    let search = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1);
    let network = Network { own: Ipv4Addr::LOCALHOST, router: Some(router.at), search };
    let max_wait = Duration::from_millis(timeout_ms);
    Gateways { network, port: NonZeroU16::new(PORT).unwrap(), max_wait }
}

fn ask_igd(igd: &Igd, timeout_ms: u64) -> Gateways {
    let network = Network { own: *igd.search.ip(), router: None, search: igd.search };
    let max_wait = Duration::from_millis(timeout_ms);
    Gateways { network, port: NonZeroU16::new(PORT).unwrap(), max_wait }
}

fn expected(outside_port: u16, port: u16) -> Mapping {
    let outside = SocketAddr::from(([127, 0, 0, 1], outside_port));
    Mapping { outside, port, lease: PORTMAP_LEASE }
}

#[tokio::test]
async fn both_router_protocols_map_renew_and_remove_the_same_port() {
    type Responder = fn(&[u8]) -> Option<Vec<u8>>;
    for (host, answer, at) in [(1, pcp as Responder, 40), (2, natpmp as Responder, 4)] {
        let router = Router::start(host, answer).await;
        let gateways = ask(&router, 500);
        let (lease, mapping) = gateways.map(None, 7_000).await.unwrap();
        assert_eq!(mapping, expected(7_000, PORT));
        let renewed = gateways.map(Some(lease.clone()), 7_000).await.unwrap();
        assert_eq!(renewed.1, mapping);
        gateways.remove(lease, mapping).await;
        let mut requests = router.requests();
        // The questions for the version and for the address are apart.
        requests.retain(|request| request.len() > at && request[0] == if at == 4 { 0 } else { 2 });
        assert_eq!(requests.len(), 3);
        assert_eq!(requests[0], requests[1]);
        assert!(requests.iter().all(|request| request[at..at + 2] == PORT.to_be_bytes()));
    }
}

#[tokio::test]
async fn a_router_that_maps_another_port_is_found_out() {
    let other = |at: usize, answer: fn(&[u8]) -> Option<Vec<u8>>| {
        move |request: &[u8]| {
            let mut answer = answer(request)?;
            if answer.len() > at + 2 {
                answer[at..at + 2].copy_from_slice(&9_u16.to_be_bytes());
            }
            Some(answer)
        }
    };
    for router in [Router::start(3, other(40, pcp)).await, Router::start(4, other(8, natpmp)).await]
    {
        let (_, mapping) = ask(&router, 500).map(None, PORT).await.unwrap();
        assert_eq!(mapping.port, 9);
    }
}

#[tokio::test]
async fn a_upnp_gateway_maps_a_port_lists_it_and_removes_it() {
    let igd = Igd::start(1, |body| body).await;
    let gateways = ask_igd(&igd, 500);
    let (lease, mapping) = gateways.map(None, 7_000).await.unwrap();
    assert_eq!(mapping, expected(7_000, PORT));
    let client = igd.search.ip().to_string();
    assert_eq!(*igd.entries.lock().unwrap(), [Entry { outside: 7_000, inside: PORT, client }]);
    // Its list tells when it leads elsewhere.
    let wrong =
        Igd::start(2, |body| body.replace("<NewInternalPort>4646", "<NewInternalPort>9")).await;
    assert_eq!(ask_igd(&wrong, 500).map(None, 7_000).await.unwrap().1, expected(7_000, 9));
    assert!(matches!(lease, Lease::Igd(_)));
    gateways.remove(lease, mapping).await;
    assert_eq!(*igd.entries.lock().unwrap(), []);
}

/// Numbers that follow from a seed (xorshift).
fn random(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

#[tokio::test]
async fn damaged_answers_of_routers_are_errors_or_whole_mappings() {
    let mut state = 0x9e37_79b9_7f4a_7c15;
    let damaged = move |request: &[u8]| {
        let mut answer =
            if random(&mut state).is_multiple_of(2) { pcp(request) } else { natpmp(request) }?;
        for _ in 0..random(&mut state) % 4 {
            let at = random(&mut state) as usize % answer.len();
            answer[at] = random(&mut state) as u8;
        }
        match random(&mut state) % 4 {
            0 => answer.truncate(random(&mut state) as usize % answer.len()),
            1 => answer.resize(1_500, 7),
            _ => {}
        }
        Some(answer)
    };
    let router = Router::start(5, damaged).await;
    let mut mapped = 0;
    for _ in 0..60 {
        if let Ok((_, mapping)) = ask(&router, 1).map(None, PORT).await {
            mapped += usize::from(mapping.port == PORT);
        }
    }
    assert!(mapped > 0 && mapped < 60, "{mapped}");
}

#[tokio::test]
async fn answers_of_upnp_gateways_that_are_no_answers_end_in_an_error() {
    let answers: [Tamper; 6] = [
        |_| String::new(),
        |body| body[..body.len() / 2].to_owned(),
        |body| body.replace("serviceType", "deviceType"),
        |body| body.replace('/', "<"),
        |_| "<a>".repeat(100_000),
        |_| "x".repeat(16 << 20),
    ];
    for (host, tamper) in (10..).zip(answers) {
        let igd = Igd::start(host, tamper).await;
        let error = ask_igd(&igd, 20).map(None, PORT).await.unwrap_err();
        assert!(error.to_string().len() < 1_000, "{error}");
    }
}

#[tokio::test]
async fn silence_is_an_error_in_time() {
    let router = Router::start(6, |_| None).await;
    let error = ask(&router, 1).map(None, PORT).await.unwrap_err();
    assert!(matches!(error, GatewayError::Refused(_)), "{error}");
    assert!(!router.requests().is_empty());
}
