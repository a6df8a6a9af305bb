//! The numbers and bytes of all requests, which never change.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use aspen_api::{Needs, Request, RequestVisitor};
use aspen_hooks::requests::{
    AddHook, CreateHookUrl, GetHook, ListHooks, PauseHook, Recipients, RemoveHook, RevokeHookUrl,
    RotateHookSecret, TriggerHooks,
};
use aspen_hooks::{EventType, Hook, HookName, Target};
use data_encoding::HEXLOWER;

fn line<R: Request + PartialEq>(request: &R) -> String {
    assert!(matches!(request.needs(), Needs::Admin(_)), "{}", R::NAME);
    let bytes = request.to_bytes();
    assert_eq!(&R::from_bytes(bytes.clone()).unwrap(), request);
    for at in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 0x55;
        let _ = (R::from_bytes(damaged.into()), R::from_bytes(bytes.slice(..at)));
    }
    let hex = HEXLOWER.encode(&bytes);
    format!("{} {} ={hex}", R::NUMBER, R::NAME)
}

fn all() -> Vec<String> {
    let name = || "h".parse::<HookName>().unwrap();
    let add = |source: &str, target| {
        let source = source.parse().unwrap();
        let events = vec![EventType::TtlExpired];
        let hook = Hook { name: name(), source, events, target };
        line(&AddHook { hook, script: "s".into(), should_replace: true, headers: Vec::new() })
    };
    let trigger = |recipients| line(&TriggerHooks { recipients, data: "{}".into() });
    vec![
        add("kv:a*", Target::Webhook { url: "u".into() }),
        add("members", Target::Job { job_type: "j".parse().unwrap(), retries: Some(3) }),
        add("log:l", Target::Plugin { plugin: "p".into(), request: "r".into() }),
        line(&RemoveHook { name: name() }),
        line(&ListHooks {}),
        line(&GetHook { name: name(), should_include_secret: true }),
        trigger(Recipients::Named { name: name() }),
        trigger(Recipients::Watching { event: EventType::LogAppended }),
        line(&CreateHookUrl { name: name(), ttl_ms: 300 }),
        line(&RevokeHookUrl { name: name(), id: "i".into() }),
        line(&PauseHook { name: name(), is_paused: true }),
        line(&RotateHookSecret { name: name(), overlap_ms: 3 }),
    ]
}

/// The names of requests.
#[derive(Default)]
struct Declared(Vec<String>);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0.push(format!("{} {}", R::NUMBER, R::NAME));
    }
}

#[test]
fn requests_are_pinned_and_need_an_administrator() {
    let found = all();
    let pinned = include_str!("requests.txt").lines().collect::<Vec<_>>();
    assert_eq!(found, pinned, "\n{}\n", found.join("\n"));
    let mut declared = Declared::default();
    aspen_hooks::each_request(&mut declared);
    let mut names: Vec<_> = pinned.iter().map(|line| line.rsplit_once(' ').unwrap().0).collect();
    names.dedup();
    assert_eq!(declared.0, names, "a request is not pinned");
}
