//! The service registry: filters, tokens, expiry and leases.

use aspen_api::lease::LeaseGrant;
use aspen_api::{ErrorCode, KeyValueStore};
use aspen_coordination::registry::{
    Health, InstanceInfo, ServiceDeregister, ServiceDiscover, ServiceDiscovered, ServiceGet,
    ServiceHeartbeat, ServiceList, ServiceRegister, ServiceUpdate, Tag,
};

use crate::node::{Node, name};

pub(crate) fn register(service: &str, id: &str, version: &str, tags: &[&str]) -> ServiceRegister {
    let tags = tags.iter().map(|tag| Tag { name: (*tag).to_owned() }).collect();
    let info =
        InstanceInfo { version: version.to_owned(), tags, ..InstanceInfo::at(format!("{id}:80")) };
    ServiceRegister {
        service: name(service),
        instance_id: name(id),
        info,
        ttl_ms: 30_000,
        lease_id: None,
    }
}

fn discover(service: &str) -> ServiceDiscover {
    ServiceDiscover {
        service: name(service),
        is_healthy_only: false,
        tags: vec![],
        version_prefix: String::new(),
        limit: 1_000,
        after: None,
    }
}

fn ids(found: &ServiceDiscovered) -> Vec<String> {
    found.instances.iter().map(|instance| instance.instance_id.to_string()).collect()
}

fn heartbeat(id: &str, fencing_token: u64) -> ServiceHeartbeat {
    ServiceHeartbeat { service: name("api"), instance_id: name(id), fencing_token }
}

fn update(id: &str, fencing_token: u64, health: Health) -> ServiceUpdate {
    ServiceUpdate {
        service: name("api"),
        instance_id: name(id),
        fencing_token,
        health: Some(health),
        version: None,
        tags: None,
        weight: None,
        metadata: None,
    }
}

#[tokio::test(start_paused = true)]
async fn instances_are_found_by_version_tags_and_health() {
    let node = Node::start();
    node.ask(register("api", "a", "1.4", &["eu"])).await.unwrap();
    let second = node.ask(register("api", "b", "1.5", &["eu", "new"])).await.unwrap();
    node.ask(register("api", "c", "2.0", &[])).await.unwrap();
    // Names that begin alike are other services.
    node.ask(register("api-2", "d", "1.4", &["eu"])).await.unwrap();
    node.ask(register("apis", "e", "1.4", &["eu"])).await.unwrap();
    assert_eq!(ids(&node.ask(discover("api")).await.unwrap()), ["a", "b", "c"]);
    let old = ServiceDiscover { version_prefix: "1.".to_owned(), ..discover("api") };
    assert_eq!(ids(&node.ask(old.clone()).await.unwrap()), ["a", "b"]);
    let tags = ["eu", "new"].map(|tag| Tag { name: tag.to_owned() }).to_vec();
    let tagged = ServiceDiscover { tags, ..discover("api") };
    assert_eq!(ids(&node.ask(tagged).await.unwrap()), ["b"]);

    let unwell = update("b", second.fencing_token, Health::Unhealthy);
    assert!(node.ask(unwell).await.unwrap().is_success);
    let healthy = ServiceDiscover { is_healthy_only: true, ..old };
    assert_eq!(ids(&node.ask(healthy).await.unwrap()), ["a"]);

    let first = node.ask(ServiceDiscover { limit: 2, ..discover("api") }).await.unwrap();
    assert_eq!((ids(&first), first.next_after), (vec!["a".into(), "b".into()], Some(name("b"))));
    let rest = ServiceDiscover { after: Some(name("b")), ..discover("api") };
    assert_eq!(ids(&node.ask(rest).await.unwrap()), ["c"]);

    let list = |limit, after| ServiceList { prefix: "api".to_owned(), limit, after };
    let names = |names: &[&str]| names.iter().map(|text| name(text)).collect::<Vec<_>>();
    let all = node.ask(list(10, None)).await.unwrap();
    let listed: Vec<_> = all.services.into_iter().map(|service| service.name).collect();
    assert_eq!((listed, all.is_truncated), (names(&["api-2", "api", "apis"]), false));
    let page = node.ask(list(1, Some(name("api-2")))).await.unwrap();
    assert_eq!((&page.services[0].name, page.is_truncated), (&name("api"), true));
    for prefix in ["api:", "api:a"] {
        let list = ServiceList { prefix: prefix.to_owned(), limit: 10, after: None };
        assert_eq!(node.ask(list).await.unwrap().services, [], "no name has a colon");
    }
}

#[tokio::test(start_paused = true)]
async fn lists_count_each_damaged_row_that_they_leave_out_once() {
    let node = Node::start();
    for id in ["a", "c"] {
        node.ask(register("api", id, "", &[])).await.unwrap();
    }
    for key in ["__service:api:b", "__service:web:a"] {
        node.store.set(name(key), "damaged").await.unwrap();
    }
    let first = node.ask(ServiceDiscover { limit: 1, ..discover("api") }).await.unwrap();
    let rest =
        node.ask(ServiceDiscover { after: first.next_after, ..discover("api") }).await.unwrap();
    assert_eq!((first.damaged_count, rest.damaged_count), (0, 1));
    let all = node.ask(ServiceList { prefix: String::new(), limit: 9, after: None }).await.unwrap();
    assert_eq!((all.services.len(), all.damaged_count), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn an_instance_lives_as_long_as_it_sends_heartbeats() {
    let node = Node::start();
    let token = node.ask(register("api", "a", "", &[])).await.unwrap().fencing_token;
    for _ in 0..3 {
        node.pass(20_000).await;
        let kept = node.ask(heartbeat("a", token)).await.unwrap();
        assert!(kept.is_success);
        assert_eq!(kept.deadline_ms, Some(aspen_api::LogTime(node.store.0.log_time_ms() + 30_000)));
    }
    node.pass(30_000).await;
    assert!(ids(&node.ask(discover("api")).await.unwrap()).is_empty());
    assert!(!node.ask(heartbeat("a", token)).await.unwrap().is_success);
    assert!(
        node.ask(ServiceList { prefix: String::new(), limit: 1, after: None })
            .await
            .unwrap()
            .services
            .is_empty()
    );
}

#[tokio::test(start_paused = true)]
async fn only_the_newest_registration_changes_an_instance() {
    let node = Node::start();
    let old = node.ask(register("api", "a", "1", &[])).await.unwrap().fencing_token;
    let new = node.ask(register("api", "a", "2", &[])).await.unwrap().fencing_token;
    assert!(new > old);
    assert!(!node.ask(heartbeat("a", old)).await.unwrap().is_success);
    assert!(!node.ask(update("a", old, Health::Unhealthy)).await.unwrap().is_success);
    let deregister = |fencing_token| ServiceDeregister {
        service: name("api"),
        instance_id: name("a"),
        fencing_token,
    };
    assert!(!node.ask(deregister(Some(old))).await.unwrap().was_deregistered);
    let get = ServiceGet { service: name("api"), instance_id: name("a") };
    let found = node.ask(get.clone()).await.unwrap().instance.unwrap();
    assert_eq!((found.fencing_token, &found.info.version[..]), (new, "2"));
    assert!(node.ask(update("a", new, Health::Unhealthy)).await.unwrap().is_success);
    assert!(node.ask(heartbeat("a", new)).await.unwrap().is_success, "an update keeps the token");
    // The owner may be lost for good.
    assert!(node.ask(deregister(None)).await.unwrap().was_deregistered);
    assert_eq!(node.ask(get).await.unwrap().instance, None);
}

#[tokio::test(start_paused = true)]
async fn an_instance_with_a_lease_ends_with_it() {
    let node = Node::start();
    let lease =
        node.store.grant_lease(LeaseGrant { lease_id: None, ttl_seconds: 60 }).await.unwrap();
    let leased =
        ServiceRegister { lease_id: Some(lease.lease_id), ..register("api", "a", "", &[]) };
    let token = node.ask(leased).await.unwrap().fencing_token;
    node.pass(50_000).await;
    assert!(node.ask(heartbeat("a", token)).await.unwrap().is_success);
    assert_eq!(
        node.ask(discover("api")).await.unwrap().instances[0].lease_id,
        Some(lease.lease_id)
    );
    node.pass(10_000).await;
    assert!(ids(&node.ask(discover("api")).await.unwrap()).is_empty());
}

#[tokio::test(start_paused = true)]
async fn names_that_could_be_confused_are_refused() {
    let node = Node::start();
    let refused = node.ask(register("a:b", "c", "", &[])).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
    // Ids may have colons, as addresses do.
    node.ask(register("a", "b:c", "", &[])).await.unwrap();
    assert_eq!(ids(&node.ask(discover("a")).await.unwrap()), ["b:c"]);
}
