//! Arbitrary bytes as the headers that all HTTP pages check, as frames of HTTP/2, and as a request to
//! `aspen proxy`.

#![no_main]

use aspen_listener::{Credentials, websocket};
use libfuzzer_sys::fuzz_target;
use net_listener::Hosts;

const NAMES: &[&str] = &[
    "authorization",
    "cookie",
    "host",
    "origin",
    "sec-fetch-site",
    "sec-websocket-key",
    "sec-websocket-version",
    "upgrade",
];

fuzz_target!(|input: &[u8]| {
    net_listener::decode_anything(input);
    aspen_proxy::decode_anything(&String::from_utf8_lossy(input));
    let Some(request) = aspen_fuzz::request(input, NAMES) else { return };
    let headers = request.headers();
    let _ = Hosts::new(["a".to_owned()]).check(request.uri(), headers);
    let _ = Credentials::or_password(headers);
    let _ = aspen_console_ui::cookie(headers, "a");
    let _ = websocket::accept(headers);
});
