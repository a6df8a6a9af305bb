//! Checks the `Host` and `Origin` headers, so that web pages cannot reach servers on their visitor's machine.
//!
//! A browser sends requests of any page to this machine, with the page's site as their `Origin`. A site can
//! also give its own name the address of this machine (DNS rebinding). Its page then counts as one of this
//! server, but its requests have the site's name as their `Host`. Programs other than browsers may send neither
//! header.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::header::{HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use thiserror::Error;

/// The names to which a server answers.
#[derive(Clone, Debug)]
pub struct Hosts {
    /// Names beside IP addresses and `localhost`; `None` stands for all names.
    names: Option<Arc<[String]>>,
}

/// Why a server ignores a request.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Foreign {
    /// It asks for the name of another server.
    #[error(
        "this server does not know the name {0:?}: use an IP address or localhost, or configure the name"
    )]
    Host(String),
    /// It comes from a page of another site.
    #[error(
        "web pages of other sites may not use this server: the page is from {origin:?}, and the request is for \
         {host:?}. A proxy must pass the Host header on unchanged; in nginx: proxy_set_header Host $http_host"
    )]
    Page {
        /// The site of the page.
        origin: String,
        /// The server that the request names.
        host: String,
    },
}

impl Hosts {
    /// IP addresses, `localhost` and these names, without ports.
    pub fn new(names: impl IntoIterator<Item = String>) -> Self {
        Self { names: Some(names.into_iter().collect()) }
    }

    /// All names. This is for servers with TLS, whose name a browser compares with the certificate, and for
    /// those that answer every machine anyway.
    pub fn any() -> Self {
        Self { names: None }
    }

    /// These names and one more.
    #[must_use]
    pub fn and(self, name: String) -> Self {
        let names = self.names.map(|names| names.iter().cloned().chain([name]).collect());
        Self { names }
    }

    fn has(&self, host: &str) -> bool {
        let Some(names) = &self.names else { return true };
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
            _ => host,
        };
        let ip = name.trim_start_matches('[').trim_end_matches(']');
        name.eq_ignore_ascii_case("localhost")
            || ip.parse::<core::net::IpAddr>().is_ok()
            || names.iter().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Checks whom a request asks for, and from which page it comes.
    ///
    /// # Errors
    ///
    /// If the request may come from a web page of another site.
    pub fn check(&self, uri: &Uri, headers: &HeaderMap) -> Result<(), Foreign> {
        let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        // HTTP/2 has the host in the address.
        let host = uri.authority().map(Authority::to_string);
        let hosts: Vec<_> =
            host.into_iter().chain(headers.get_all(HOST).iter().map(text)).collect();
        if let Some(unknown) = hosts.iter().find(|host| !self.has(host)) {
            return Err(Foreign::Host(unknown.clone()));
        }
        // A proxy may have changed the host. The browser knows the true one, and no page can set this header.
        if headers.get("sec-fetch-site").is_some_and(|site| site == "same-origin") {
            return Ok(());
        }
        let is_own = |origin: &str| {
            let site = origin.split_once("://").map(|(_, site)| site);
            site.zip(hosts.first()).is_some_and(|(site, host)| site.eq_ignore_ascii_case(host))
        };
        let foreign = headers.get_all(ORIGIN).iter().map(text).find(|origin| !is_own(origin));
        foreign.map_or(Ok(()), |origin| {
            Err(Foreign::Page { origin, host: hosts.first().cloned().unwrap_or_default() })
        })
    }

    /// Routes that answer only requests which pass [`Self::check`].
    pub fn guard(self, routes: Router) -> Router {
        routes.layer(from_fn(move |request: Request, next: Next| {
            let hosts = self.clone();
            async move {
                match hosts.check(request.uri(), request.headers()) {
                    Ok(()) => next.run(request).await,
                    Err(foreign) => foreign.into_response(),
                }
            }
        }))
    }
}

impl IntoResponse for Foreign {
    fn into_response(self) -> Response {
        (StatusCode::FORBIDDEN, format!("{self}\n")).into_response()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn check(hosts: &Hosts, uri: &str, headers: &[(&'static str, &str)]) -> Result<(), Foreign> {
        let mut all = HeaderMap::new();
        for (name, value) in headers {
            all.append(*name, value.parse().unwrap());
        }
        hosts.check(&uri.parse().unwrap(), &all)
    }

    #[test]
    fn addresses_localhost_and_configured_names_are_known() {
        let hosts = Hosts::new(["node-1.example".to_owned()]);
        for (host, is_known) in [
            ("127.0.0.1:8080", true),
            ("127.0.0.1", true),
            ("[::1]:8080", true),
            ("[::1]", true),
            ("localhost:8080", true),
            ("LOCALHOST", true),
            ("Node-1.example:2379", true),
            ("evil.example:8080", false),
            ("localhost.evil.example", false),
            ("127.0.0.1.evil.example:80", false),
            ("", false),
        ] {
            assert_eq!(check(&hosts, "/", &[("host", host)]).is_ok(), is_known, "{host}");
            assert_eq!(check(&Hosts::any(), "/", &[("host", host)]), Ok(()), "{host}");
        }
        assert_eq!(check(&hosts, "/", &[]), Ok(()), "health checks over HTTP/1.0 name no host");
        let both = [("host", "localhost"), ("host", "evil.example")];
        assert!(check(&hosts, "/", &both).is_err());
        assert!(check(&hosts, "http://evil.example/", &[("host", "localhost")]).is_err());
        assert_eq!(check(&hosts, "http://127.0.0.1:2379/", &[]), Ok(()));
    }

    #[test]
    fn pages_of_other_sites_get_nothing() {
        let hosts = Hosts::new([]);
        for (origin, is_own) in [
            ("http://127.0.0.1:8080", true),
            ("http://127.0.0.1:8081", false),
            ("https://evil.example", false),
            ("null", false),
        ] {
            let headers = [("host", "127.0.0.1:8080"), ("origin", origin)];
            assert_eq!(check(&hosts, "/", &headers).is_ok(), is_own, "{origin}");
            assert_eq!(check(&Hosts::any(), "/", &headers).is_ok(), is_own, "{origin}");
        }
        assert!(check(&hosts, "/", &[("origin", "http://a")]).is_err());
    }

    #[test]
    fn behind_a_proxy_the_browser_says_whose_page_it_is() {
        let ask = |host, site| {
            let headers = [("host", host), ("origin", "https://a"), ("sec-fetch-site", site)];
            check(&Hosts::new([]), "/", &headers)
        };
        assert_eq!(ask("127.0.0.1", "same-origin"), Ok(()));
        assert!(ask("127.0.0.1", "same-site").is_err());
        assert!(ask("evil.example", "same-origin").is_err());
    }
}
