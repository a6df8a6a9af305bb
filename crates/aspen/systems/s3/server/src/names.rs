//! Finds the bucket in the host name of an S3 request, as in `BUCKET.s3.example.com`.
//!
//! Invariant: a host name that may begin with a bucket is never taken for the server's own. The first folder of
//! the key would become the bucket.

use hyper::Request;
use hyper::header::HOST;
use s3s::host::{S3Host, VirtualHost};
use s3s::{S3Result, s3_error};

/// The names of the server, in lower case and with the longest first.
#[derive(Clone)]
pub(crate) struct Names(Vec<String>);

/// What the host name and the path of a request name.
pub(crate) struct Target {
    pub(crate) bucket: String,
    pub(crate) has_key: bool,
    /// Whether the bucket is in the host name, and so has an origin of its own.
    pub(crate) has_own_host: bool,
}

fn canonical(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

impl Names {
    /// `localhost` and these names. The error is a text that is no host name.
    pub(crate) fn new(names: &[String]) -> Result<Self, &str> {
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        if let Some(invalid) = names.iter().find(|name| !canonical(name).split('.').all(is_label)) {
            return Err(invalid);
        }
        let mut all: Vec<_> =
            names.iter().map(|name| canonical(name)).chain(["localhost".to_owned()]).collect();
        all.sort_by_key(|name| std::cmp::Reverse(name.len()));
        Ok(Self(all))
    }

    /// The bucket that a request is about, for the steps that do not pass through `s3s`.
    pub(crate) fn target<B>(&self, request: &Request<B>) -> Option<Target> {
        let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        let host = host.and_then(|host| self.parse_host_header(host).ok());
        let in_host = host.as_ref().and_then(VirtualHost::bucket);
        let path = request.uri().path().strip_prefix('/')?;
        let (bucket, key) = match in_host {
            Some(bucket) => (bucket, path),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        s3s::path::check_bucket_name(bucket).then(|| Target {
            bucket: bucket.to_owned(),
            has_key: !key.is_empty(),
            has_own_host: in_host.is_some(),
        })
    }
}

impl S3Host for Names {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        let name = canonical(host.split_once(':').map_or(host, |(name, _)| name));
        // The library has recognised IP addresses, except IPv6 addresses without a port.
        if !name.contains('.') || self.0.contains(&name) {
            return Ok(VirtualHost::new(name));
        }
        for own in &self.0 {
            if let Some(bucket) =
                name.strip_suffix(own.as_str()).and_then(|start| start.strip_suffix('.'))
            {
                return Ok(VirtualHost::new(own.as_str()).with_bucket(bucket.to_owned()));
            }
        }
        Err(s3_error!(
            InvalidRequest,
            "the server cannot tell whether the host name {name:?} begins with a bucket: start it with its own \
             name in --s3-names, or use an IP address"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_found_before_a_known_name_and_other_names_are_refused() {
        let names = Names::new(&["example.com".to_owned(), "S3.example.com".to_owned()]).unwrap();
        let bucket = |host| {
            names
                .parse_host_header(host)
                .ok()
                .map(|found| found.bucket().unwrap_or_default().to_owned())
        };
        for host in
            ["localhost:9000", "s3.example.com", "S3.Example.com.:443", "node-1:9000", "[::1]"]
        {
            assert_eq!(bucket(host).as_deref(), Some(""), "{host}");
        }
        assert_eq!(bucket("bkt.localhost:9000").as_deref(), Some("bkt"));
        assert_eq!(bucket("my.films.s3.example.com").as_deref(), Some("my.films"));
        for host in ["bkt.node-1:9000", "bkt.127.0.0.1:9000", "notexample.com"] {
            assert_eq!(bucket(host), None, "{host}");
        }
        assert_eq!(Names::new(&["example.com:9000".to_owned()]).err(), Some("example.com:9000"));
    }
}
