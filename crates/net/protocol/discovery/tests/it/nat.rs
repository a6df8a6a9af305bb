//! Nodes behind NATs meet through a relay, and then without it where that is possible.

use net_sim::{HostId, LinkConfig, NatKind, World};

use crate::mesh::{Net, act, addr, id, join, secs};

/// Whether a session between nodes 1 and 2, behind NATs, ends up without the relay, node 0.
fn is_direct(seed: u64, kinds: [Option<NatKind>; 2]) -> bool {
    let mut net: Net = World::new(seed, LinkConfig::with_latency(secs(1) / 50));
    for (i, kind) in [(1u16, kinds[0]), (2, kinds[1])] {
        let public = std::net::IpAddr::from([10, 1, 1, i as u8]);
        kind.into_iter().for_each(|kind| net.network().translate(public, kind, &[addr(i)]));
    }
    // Two that all reach, so that a node can tell whether it has one address for all.
    join(&mut net, 0, &[]);
    join(&mut net, 1, &[0]);
    join(&mut net, 2, &[0]);
    join(&mut net, 3, &[0]);
    net.run_for(secs(1)).unwrap();
    let knows = |net: &mut Net| act(net, 1, |node, _| node.discovery().node(id(2)).is_some());
    net.run_until(secs(20), knows).unwrap();
    act(&mut net, 1, |node, now| {
        if node.mesh.endpoint().live_session(id(2)).is_none() {
            let peer = node.mesh.endpoint().address_of(id(2)).unwrap();
            node.mesh.endpoint_mut().dial(now, &peer).unwrap();
        }
    });
    let way = |net: &Net, i: u16, other: u16| {
        let endpoint = net.host(HostId(i.into())).mesh.endpoint();
        endpoint.way(endpoint.live_session(id(other))?)
    };
    net.run_until(secs(5), |net| way(net, 1, 2).is_some()).unwrap();
    net.run_for(secs(30)).unwrap();
    let ways = [way(&net, 1, 2).unwrap(), way(&net, 2, 1).unwrap()];
    assert_eq!(ways[0].is_routed, ways[1].is_routed, "{kinds:?}");
    !ways[0].is_routed
}

#[test]
fn every_pair_of_translators_has_its_expected_way() {
    use NatKind::{FullCone, PortRestricted, Restricted, Symmetric};
    let kinds = [None, Some(FullCone), Some(Restricted), Some(PortRestricted), Some(Symmetric)];
    for (i, one) in kinds.into_iter().enumerate() {
        for other in &kinds[i..] {
            // The port that one end's NAT will show is one that the other's has not seen.
            let is_hopeless =
                *other == Some(Symmetric) && matches!(one, Some(PortRestricted | Symmetric));
            assert_eq!(is_direct(1, [one, *other]), !is_hopeless, "{one:?} and {other:?}");
            assert_eq!(is_direct(2, [*other, one]), !is_hopeless, "{other:?} and {one:?}");
        }
    }
}
