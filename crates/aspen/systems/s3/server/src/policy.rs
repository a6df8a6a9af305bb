//! Bucket policies. They have the syntax of Amazon's, but can only open objects and lists to everyone.
//!
//! Invariant: a policy with any other statement, action or condition is rejected as a whole.

use s3s::{S3Result, s3_error};
use serde::Deserialize;
use serde_json::Value;
use wildmatch::WildMatch;

use crate::rows::BucketRow;

const EXAMPLE: &str = r#"{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::BUCKET/PREFIX*"}]}"#;

/// What everyone may do in a bucket. Each field has patterns, with `*` and `?`.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    /// The keys of objects.
    objects: Vec<WildMatch>,
    /// The keys of objects that may be read by the id of a version.
    versions: Vec<WildMatch>,
    /// The prefixes that may be listed.
    lists: Vec<WildMatch>,
    /// Whether it denies requests without TLS. A port has TLS for all requests or for none.
    pub(crate) needs_tls: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Statement {
    #[serde(rename = "Sid")]
    _sid: Option<String>,
    effect: String,
    principal: Value,
    action: Value,
    resource: Value,
    #[serde(default)]
    condition: serde_json::Map<String, Value>,
}

/// A policy may have one item in place of a list.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn texts(value: &Value) -> Result<Vec<&str>, String> {
    let texts = items(value).iter().map(|item| item.as_str().filter(|text| !text.contains("${")));
    texts.collect::<Option<_>>().ok_or_else(|| format!("{value} is not a text without variables"))
}

/// The value of an object's only field.
fn only<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    value.as_object().filter(|fields| fields.len() == 1)?.get(name)
}

impl Statement {
    /// Whether it is the usual statement that denies only requests without TLS.
    fn denies_plain_http(&self) -> bool {
        let value = self.condition.get("Bool").and_then(|it| only(it, "aws:SecureTransport"));
        let is_false =
            |value: &Value| matches!(items(value), [it] if *it == "false" || *it == false);
        self.effect == "Deny" && self.condition.len() == 1 && value.is_some_and(is_false)
    }

    /// The prefixes to which its condition limits lists.
    fn prefixes(&self) -> Result<Vec<&str>, String> {
        let mut conditions = self.condition.iter();
        let Some((operator, values)) = conditions.next() else { return Ok(vec!["*"]) };
        let prefixes = only(values, "s3:prefix").map(texts).transpose()?;
        let is_supported = |prefixes: &Vec<&str>| {
            let is_plain = !prefixes.iter().any(|prefix| prefix.contains(['*', '?']));
            operator == "StringLike" || (operator == "StringEquals" && is_plain)
        };
        let prefixes = prefixes.filter(is_supported).filter(|_| conditions.next().is_none());
        prefixes.ok_or_else(|| "the only condition is s3:prefix, for s3:ListBucket".to_owned())
    }
}

impl Policy {
    pub(crate) fn parse(bucket: &str, text: &str) -> S3Result<Self> {
        let mut policy = Self::default();
        policy.add_all(bucket, text).map_err(|why| {
            s3_error!(MalformedPolicy, "{why}. A policy can only let everyone read: {EXAMPLE}")
        })?;
        Ok(policy)
    }

    /// What the policy and the ACL of a bucket allow, unless the bucket blocks them.
    pub(crate) fn of(name: &str, bucket: &BucketRow) -> S3Result<Self> {
        let text = bucket.policy.as_ref().filter(|_| !bucket.block().ignores_policy);
        let mut policy =
            text.map_or_else(|| Ok(Self::default()), |text| Self::parse(name, text))?;
        policy.lists.extend(
            (bucket.is_listed && !bucket.block().ignores_acls).then(|| WildMatch::new("*")),
        );
        Ok(policy)
    }

    fn add_all(&mut self, bucket: &str, text: &str) -> Result<(), String> {
        let document: serde_json::Map<String, Value> =
            serde_json::from_str(text).map_err(|error| error.to_string())?;
        if let Some(name) =
            document.keys().find(|it| !["Version", "Id", "Statement"].contains(&it.as_str()))
        {
            return Err(format!("unknown field {name}"));
        }
        for statement in items(document.get("Statement").ok_or("the field Statement is missing")?) {
            self.add(bucket, &Statement::deserialize(statement).map_err(|it| it.to_string())?)?;
        }
        Ok(())
    }

    fn add(&mut self, bucket: &str, statement: &Statement) -> Result<(), String> {
        if statement.denies_plain_http() {
            self.needs_tls = true;
            return Ok(());
        }
        let principal = only(&statement.principal, "AWS").unwrap_or(&statement.principal);
        if statement.effect != "Allow" || items(principal) != ["*"] {
            return Err(
                "a statement has another Effect than Allow, or another Principal than *".into()
            );
        }
        let own = format!("arn:aws:s3:::{bucket}");
        let mut keys = Vec::new();
        let mut names_bucket = false;
        for resource in texts(&statement.resource)? {
            match resource.strip_prefix(&own).map(|rest| (rest, rest.strip_prefix('/'))) {
                Some(("", _)) => names_bucket = true,
                Some((_, Some(pattern))) => keys.push(WildMatch::new(pattern)),
                _ => return Err(format!("the resource {resource} is not in {own}")),
            }
        }
        let prefixes = statement.prefixes()?;
        let opens_keys = !keys.is_empty() && statement.condition.is_empty();
        for action in texts(&statement.action)? {
            match action.to_ascii_lowercase().as_str() {
                "s3:getobject" if opens_keys => self.objects.extend(keys.clone()),
                "s3:getobjectversion" if opens_keys => self.versions.extend(keys.clone()),
                "s3:listbucket" if names_bucket => {
                    self.lists.extend(prefixes.iter().map(|prefix| WildMatch::new(prefix)));
                }
                // Everyone who may read something may also ask for the region.
                "s3:getbucketlocation" => {}
                _ => {
                    return Err(format!(
                        "{action} is not supported with this resource or condition"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn is_public(&self) -> bool {
        [&self.objects, &self.versions, &self.lists].iter().any(|patterns| !patterns.is_empty())
    }

    pub(crate) fn opens_object(&self, key: &str, has_version: bool) -> bool {
        let patterns = if has_version { &self.versions } else { &self.objects };
        patterns.iter().any(|pattern| pattern.matches(key))
    }

    pub(crate) fn opens_list(&self, prefix: &str) -> bool {
        self.lists.iter().any(|pattern| pattern.matches(prefix))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse(changes: &Value) -> S3Result<Policy> {
        let mut statement = json!({
            "Sid": "", "Effect": "Allow", "Principal": {"AWS": ["*"]},
            "Action": "s3:GetObject", "Resource": ["arn:aws:s3:::media/public/*"],
        });
        statement.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        Policy::parse(
            "media",
            &json!({"Version": "2012-10-17", "Statement": statement}).to_string(),
        )
    }

    #[test]
    fn a_policy_opens_only_what_it_names() {
        let objects = parse(&json!({})).unwrap();
        assert!(objects.opens_object("public/a/b", false));
        assert!(!objects.opens_object("public", false) && !objects.opens_object("public/a", true));
        assert!(!objects.opens_list("public/"));
        let lists = json!({
            "Action": ["s3:ListBucket"], "Resource": "arn:aws:s3:::media",
            "Condition": {"StringLike": {"s3:prefix": "public/*"}},
        });
        let lists = parse(&lists).unwrap();
        assert!(lists.opens_list("public/a") && !lists.opens_list("pub"));
        assert!(!lists.opens_object("public/a", false));
    }

    #[test]
    fn a_policy_may_deny_requests_without_tls() {
        let deny = |value| json!({"Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": value}}});
        let policy = parse(&deny("false")).unwrap();
        assert!(policy.needs_tls && !policy.is_public());
        assert!(parse(&deny("true")).is_err());
    }

    #[test]
    fn no_restriction_is_ignored() {
        for changes in [
            json!({"Effect": "Deny"}),
            json!({"Principal": {"AWS": "arn:aws:iam::1:root"}}),
            json!({"Action": "s3:*"}),
            json!({"Action": "s3:PutObject"}),
            json!({"Resource": "arn:aws:s3:::media"}),
            json!({"Resource": "arn:aws:s3:::media2/*"}),
            json!({"Resource": "arn:aws:s3:::media/${aws:username}/*"}),
            json!({"NotResource": "arn:aws:s3:::media/public/secret"}),
            json!({"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}}}),
            json!({"Condition": {"StringLike": {"s3:prefix": "public/a*"}}}),
        ] {
            assert!(parse(&changes).is_err(), "{changes}");
        }
    }
}
