//! Uploads by HTML forms (`PostObject`). A backend signs a policy, and a browser sends it with a file.
//!
//! `s3s` would read the whole file into memory before it checks any right, so forms do not pass through it.
//!
//! Invariants: the file is read only after the signature and the rights are checked; the signed policy has a
//! condition for each field.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aspen_api::Action;
use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use futures_util::StreamExt;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, ETAG, HeaderName, HeaderValue, LOCATION};
use hyper::{HeaderMap, Request, StatusCode, Uri};
use multer::{Field, Multipart};
use net_listener::Client;
use ring::hmac;
use s3s::dto::{PostResponse, PutObjectInput, StreamingBlob, Tagging, Timestamp, TimestampFormat};
use s3s::post_policy::{PostPolicy, PostPolicyCondition};
use s3s::{Body, HttpResponse, S3Error, S3Result, s3_error};

use crate::access::Access;
use crate::conditions::unix_ms;
use crate::controls::{Controls, parse_tags};
use crate::limits::{MAX_FORM_FIELDS_BYTES, MAX_FORM_START_BYTES, MAX_OBJECT_TAGS};
use crate::listing::Encoding;
use crate::operations::{Operation, ensure_encrypted};
use crate::options::Options;
use crate::rows::object_key;
use crate::service::Objects;
use crate::settings::{from_xml, to_xml};

/// The fields that need no condition in the policy.
const UNSIGNED: [&str; 4] = ["awsaccesskeyid", "policy", "signature", "x-amz-signature"];
/// The fields that mean the same as the headers of `PutObject`, beside those that begin with `x-amz-`.
const HEADERS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "expires",
];

/// The fields before the file, by their names in lower case.
struct Form(BTreeMap<String, String>);

fn malformed(error: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedPOSTRequest, "invalid form: {error}")
}

impl Form {
    async fn read(parts: &mut Multipart<'static>) -> S3Result<(Self, Field<'static>)> {
        let mut fields = BTreeMap::new();
        let mut bytes = 0;
        while let Some(field) = parts.next_field().await.map_err(malformed)? {
            let name = field.name().unwrap_or_default().to_ascii_lowercase();
            if name == "file" {
                return Ok((Self(fields), field));
            }
            let value = field.bytes().await.map_err(malformed)?;
            bytes += name.len() + value.len();
            if bytes > MAX_FORM_FIELDS_BYTES {
                return Err(malformed(format!("its fields exceed {MAX_FORM_FIELDS_BYTES} bytes")));
            }
            let value = String::from_utf8(value.into()).map_err(malformed)?;
            if fields.insert(name, value).is_some() {
                return Err(malformed("a field is there twice"));
            }
        }
        Err(malformed("it has no field with the name file"))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn required(&self, name: &str) -> S3Result<&str> {
        let missing = || s3_error!(AccessDenied, "the form needs the field {name} before its file");
        self.get(name).ok_or_else(missing)
    }

    fn access_key(&self) -> S3Result<&str> {
        let credential =
            self.get("awsaccesskeyid").map_or_else(|| self.required("x-amz-credential"), Ok)?;
        Ok(credential.split('/').next().unwrap_or_default())
    }

    /// The policy, if its signature is right. boto3 still signs forms with version 2 by default.
    fn policy(&self, secret: &str) -> S3Result<PostPolicy> {
        let (key, signature) = if self.get("awsaccesskeyid").is_some() {
            let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
            (key, BASE64.decode(self.required("signature")?.as_bytes()))
        } else {
            let mut key = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
            // The date, the region, the service and `aws4_request`.
            for scope in self.required("x-amz-credential")?.splitn(5, '/').skip(1) {
                key =
                    hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, scope.as_bytes()).as_ref());
            }
            (key, HEXLOWER_PERMISSIVE.decode(self.required("x-amz-signature")?.as_bytes()))
        };
        let text = self.required("policy")?;
        hmac::verify(&key, text.as_bytes(), &signature.unwrap_or_default()).map_err(|_| {
            s3_error!(SignatureDoesNotMatch, "the form's policy has another signature")
        })?;
        PostPolicy::from_base64(text).map_err(|error| s3_error!(InvalidPolicyDocument, "{error}"))
    }

    /// Checks the fields, and returns the sizes that the file may have. `key` has the name of the file in it.
    fn check(&self, policy: &PostPolicy, bucket: &str, key: &str) -> S3Result<RangeInclusive<u64>> {
        let mut sizes = 0..=u64::MAX;
        let mut named = UNSIGNED.to_vec();
        let holds = |name: &str, test: &dyn Fn(&str) -> bool| match (name, self.get(name)) {
            ("bucket", _) => test(bucket),
            ("key", sent) => test(key) || sent.is_some_and(test),
            (_, sent) => test(sent.unwrap_or_default()),
        };
        for condition in &policy.conditions {
            let (field, is_met) = match condition {
                PostPolicyCondition::Eq { field, value } => {
                    (field, holds(field, &|it| it == value))
                }
                // A browser takes the last type of a list such as `image/png, text/html`.
                PostPolicyCondition::StartsWith { field, prefix } if field == "content-type" => (
                    field,
                    holds(field, &|all| all.split(',').all(|it| it.trim().starts_with(prefix))),
                ),
                PostPolicyCondition::StartsWith { field, prefix } => {
                    (field, holds(field, &|it| it.starts_with(prefix)))
                }
                PostPolicyCondition::ContentLengthRange { min, max } => {
                    sizes = *min.max(sizes.start())..=*max.min(sizes.end());
                    continue;
                }
            };
            if !is_met {
                return Err(s3_error!(
                    AccessDenied,
                    "the policy does not allow this value of {field}"
                ));
            }
            named.push(field);
        }
        let sent = self.0.keys().map(String::as_str).filter(|name| !name.starts_with("x-ignore-"));
        match sent.chain(["bucket"]).find(|name| !named.contains(name)) {
            Some(name) => Err(s3_error!(AccessDenied, "the policy has no condition for {name}")),
            None => Ok(sizes),
        }
    }

    /// The fields as the headers of `PutObject`. Fails if one asks for something that is not supported.
    fn headers(&self) -> S3Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.0 {
            let name = if name == "acl" { "x-amz-acl" } else { name };
            if name.starts_with("x-amz-") || HEADERS.contains(&name) {
                let name = HeaderName::try_from(name).map_err(malformed)?;
                headers.insert(name, HeaderValue::try_from(value).map_err(malformed)?);
            }
        }
        Operation::find("PutObject")?.check(&Options::new(&Uri::default(), &headers))?;
        Ok(headers)
    }

    fn input(&self, bucket: &str, key: &str, file: Field<'static>) -> PutObjectInput {
        let text = |name| self.get(name).map(str::to_owned);
        let fields = self.0.iter();
        let metadata = fields.filter_map(|(name, value)| {
            Some((name.strip_prefix("x-amz-meta-")?.to_owned(), value.clone()))
        });
        PutObjectInput {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            cache_control: text("cache-control"),
            checksum_crc32: text("x-amz-checksum-crc32"),
            checksum_crc32c: text("x-amz-checksum-crc32c"),
            checksum_crc64nvme: text("x-amz-checksum-crc64nvme"),
            checksum_sha1: text("x-amz-checksum-sha1"),
            checksum_sha256: text("x-amz-checksum-sha256"),
            content_disposition: text("content-disposition"),
            content_encoding: text("content-encoding"),
            content_language: text("content-language"),
            content_md5: text("content-md5"),
            content_type: text("content-type"),
            expires: self
                .get("expires")
                .and_then(|it| Timestamp::parse(TimestampFormat::HttpDate, it).ok()),
            metadata: Some(metadata.collect()),
            body: Some(StreamingBlob::wrap(file)),
            ..Default::default()
        }
    }

    fn response(&self, url: &str, bucket: &str, key: &str, etag: &str) -> S3Result<HttpResponse> {
        let response = hyper::Response::builder().header(ETAG, format!("\"{etag}\""));
        let redirect = self.get("success_action_redirect").or(self.get("redirect"));
        let redirect =
            redirect.filter(|url| !url.is_empty() && HeaderValue::try_from(*url).is_ok());
        let response = if let Some(page) = redirect {
            let mut query = form_urlencoded::Serializer::new(String::new());
            let query =
                query.extend_pairs([("bucket", bucket), ("key", key), ("etag", etag)]).finish();
            let location = format!("{page}{}{query}", if page.contains('?') { '&' } else { '?' });
            response.status(StatusCode::SEE_OTHER).header(LOCATION, location).body(Body::empty())
        } else {
            let location = &format!("{}/{}", url.trim_end_matches('/'), Encoding(true).name(key));
            let response = response.header(LOCATION, location);
            match self.get("success_action_status") {
                Some("200") => response.body(Body::empty()),
                Some("201") => {
                    let body = Body::from(to_xml(&PostResponse { location, bucket, key, etag })?);
                    response
                        .status(StatusCode::CREATED)
                        .header(CONTENT_TYPE, "application/xml")
                        .body(body)
                }
                _ => response.status(StatusCode::NO_CONTENT).body(Body::empty()),
            }
        };
        response.map_err(|error| s3_error!(InternalError, "{error}"))
    }
}

/// The parts of a form. Until `is_signed` is set, it reads only the start of the body.
fn parts(request: Request<Incoming>, is_signed: Arc<AtomicBool>) -> S3Result<Multipart<'static>> {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let boundary = multer::parse_boundary(kind.unwrap_or_default()).map_err(malformed)?;
    let mut bytes = 0;
    let body = request.into_body().into_data_stream().map(move |piece| {
        if bytes > MAX_FORM_START_BYTES && !is_signed.load(Ordering::Relaxed) {
            return Err(io::Error::other("too many bytes before the file"));
        }
        piece.inspect(|piece| bytes += piece.len()).map_err(io::Error::other)
    });
    Ok(Multipart::new(body, boundary))
}

/// Stores the file of a form that was sent to `url`.
pub(crate) async fn upload(
    objects: &Objects,
    url: &str,
    bucket: &str,
    request: Request<Incoming>,
) -> S3Result<HttpResponse> {
    let catalog = &objects.catalog;
    let client = request.extensions().get::<Client>().cloned();
    let is_signed = Arc::new(AtomicBool::new(false));
    let mut parts = parts(request, is_signed.clone())?;
    let (form, file) = Form::read(&mut parts).await?;
    let (secret, rights) = Access(catalog.clone()).rights(form.access_key()?).await?;
    let policy = form.policy(&secret)?;
    if catalog.1.latest_wall().0 >= unix_ms(&policy.expiration) {
        return Err(s3_error!(AccessDenied, "the form's policy has expired"));
    }
    let file_name = file.file_name().and_then(|path| path.rsplit(['/', '\\']).next());
    // Each part is checked first, since the key may have the variable many times.
    let (_, file_name) = object_key(bucket, file_name.unwrap_or_default())?;
    let (_, key) = object_key(bucket, form.required("key")?)?;
    let (_, key) = object_key(bucket, &key.replace("${filename}", &file_name))?;
    let sizes = form.check(&policy, bucket, &key)?;
    if key.is_empty() {
        return Err(s3_error!(InvalidArgument, "the key is empty: choose a file"));
    }
    rights.ensure(Action::Write, &format!("{bucket}/{key}"))?;
    let headers = form.headers()?;
    ensure_encrypted(catalog, &Options::new(&Uri::default(), &headers)).await?;
    let mut controls = Controls::parse(&headers, catalog.now_ms())?;
    if let Some(text) = form.get("tagging") {
        controls.tags = parse_tags(from_xml::<Tagging>(text)?.tag_set, MAX_OBJECT_TAGS)?;
    }
    is_signed.store(true, Ordering::Relaxed);
    client.iter().for_each(Client::prove);
    let writer = objects.writer(&rights, client).await;
    let stored = writer.put(form.input(bucket, &key, file), controls, None, Some(sizes)).await?;
    form.response(url, bucket, &key, stored.e_tag.as_ref().map_or("", |etag| etag.value()))
}
