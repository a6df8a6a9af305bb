//! The values of DNS records in zone file syntax, such as `10 mail.example.com`.

use serde_json::{Map, Value};

use crate::fields::InvalidData;
use crate::{RecordData, RecordType};

/// How the values of a type are written.
enum Form {
    /// One text.
    One(&'static str),
    /// Each value is a text of a list.
    List(&'static str),
    /// Each value has these fields, with blanks between them.
    Fields(&'static [&'static str]),
}

fn form(record_type: RecordType) -> Form {
    match record_type {
        RecordType::A | RecordType::Aaaa => Form::List("addresses"),
        RecordType::Txt => Form::List("strings"),
        RecordType::Ns => Form::List("nameservers"),
        RecordType::Cname | RecordType::Ptr => Form::One("target"),
        RecordType::Mx => Form::Fields(&["priority", "exchange"]),
        RecordType::Srv => Form::Fields(&["priority", "weight", "port", "target"]),
        RecordType::Caa => Form::Fields(&["flags", "tag", "value"]),
        RecordType::Soa => {
            Form::Fields(&["mname", "rname", "serial", "refresh", "retry", "expire", "minimum"])
        }
    }
}

/// The fields of one value. The last one may have blanks, and quotes around it.
fn value(fields: &[&str], text: &str) -> Value {
    let mut rest = text.trim();
    let mut map = Map::new();
    for (at, field) in fields.iter().enumerate() {
        let (word, next) = match rest.split_once(char::is_whitespace) {
            Some((word, next)) if at + 1 < fields.len() => (word, next.trim_start()),
            _ => (rest, ""),
        };
        rest = next;
        if word.is_empty() {
            break;
        }
        let plain = word.strip_prefix('"').and_then(|word| word.strip_suffix('"')).unwrap_or(word);
        let number = plain.parse::<u64>().map(Value::from);
        map.insert((*field).to_owned(), number.unwrap_or_else(|_| plain.into()));
    }
    map.into()
}

impl RecordData {
    /// Reads values.
    pub fn from_texts(record_type: RecordType, texts: &[String]) -> Result<Self, InvalidData> {
        let json = match (form(record_type), texts) {
            (Form::List(name), _) => serde_json::json!({ name: texts }),
            (Form::One(name), [one]) => serde_json::json!({ name: one }),
            (Form::Fields(fields), [one]) => value(fields, one),
            (Form::Fields(fields), _) if record_type != RecordType::Soa => {
                let all: Vec<_> = texts.iter().map(|text| value(fields, text)).collect();
                serde_json::json!({ "records": all })
            }
            (Form::One(_) | Form::Fields(_), _) => {
                let field = "value".to_owned();
                let text = "expected exactly one".to_owned();
                return Err(InvalidData { record_type, field, text });
            }
        };
        Self::from_json(record_type, &json.to_string())
    }

    /// The values, one text each.
    pub fn texts(&self) -> Vec<String> {
        let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let json = self.to_json();
        let list = |name: &str| json[name].as_array().map(Vec::as_slice).unwrap_or_default();
        match form(self.record_type()) {
            Form::One(name) => vec![plain(&json[name])],
            Form::List(name) => list(name).iter().map(plain).collect(),
            Form::Fields(fields) => {
                let one = |value: &Value| {
                    let known = fields.iter().filter_map(|field| value.get(*field));
                    known.map(plain).collect::<Vec<_>>().join(" ")
                };
                match list("records") {
                    [] => vec![one(&json)],
                    all => all.iter().map(one).collect(),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn read(record_type: RecordType, texts: &[&str]) -> Result<RecordData, InvalidData> {
        let texts: Vec<_> = texts.iter().map(|text| (*text).to_owned()).collect();
        RecordData::from_texts(record_type, &texts)
    }

    #[test]
    fn every_type_is_read_and_written_as_in_zone_files() {
        for (record_type, texts) in [
            (RecordType::A, &["10.0.0.5", "10.0.0.6"][..]),
            (RecordType::Aaaa, &["fd00::5"]),
            (RecordType::Cname, &["web.example.com"]),
            (RecordType::Mx, &["10 mail.example.com", "20 backup.example.com"]),
            (RecordType::Mx, &["0 ."]),
            (RecordType::Txt, &["v=spf1 -all", "two words"]),
            (RecordType::Srv, &["1 5 5060 sip.example.com"]),
            (RecordType::Ns, &["ns1.example.com", "ns2.example.com"]),
            (RecordType::Soa, &["ns1.example.com admin.example.com 7200 900 1209600 300"]),
            (RecordType::Ptr, &["api.example.com"]),
            (RecordType::Caa, &["0 issue ca.example; account=1", "0 iodef mailto:a@example.com"]),
        ] {
            let json = match record_type {
                RecordType::Soa => {
                    r#"{"type":"soa","mname":"NS1.example.com.","rname":"admin.example.com","serial":7}"#
                }
                _ => "",
            };
            let data = match json {
                "" => read(record_type, texts).unwrap(),
                json => RecordData::from_json(record_type, json).unwrap(),
            };
            assert_eq!(data.texts(), texts);
            let again = RecordData::from_json(record_type, &data.to_json().to_string());
            assert_eq!(again.unwrap(), data);
        }
        let soa = read(RecordType::Soa, &["ns.a admin.a 7 1 2 3 4"]).unwrap();
        assert_eq!(soa.texts(), ["ns.a admin.a 1 2 3 4"]);
        let quoted = read(RecordType::Caa, &["0 issue \"ca.example\""]).unwrap();
        assert_eq!(quoted.texts(), ["0 issue ca.example"]);
    }

    #[test]
    fn invalid_data_names_its_field() {
        let field =
            |record_type, json: &str| RecordData::from_json(record_type, json).unwrap_err().field;
        assert_eq!(field(RecordType::A, r#"{"addresses":["10.0.0.5","fd00::5"]}"#), "addresses[1]");
        assert_eq!(field(RecordType::A, r#"{"addresses":[]}"#), "addresses");
        assert_eq!(field(RecordType::A, r#"{"addresses":["10.0.0.5"],"port":1}"#), "port");
        assert_eq!(field(RecordType::A, "[]"), "data");
        assert_eq!(field(RecordType::A, r#"{"type":"AAAA","addresses":["::1"]}"#), "type");
        assert_eq!(field(RecordType::Mx, r#"{"priority":70000,"exchange":"a.b"}"#), "priority");
        assert_eq!(field(RecordType::Mx, r#"{"priority":1}"#), "exchange");
        let several =
            r#"{"records":[{"priority":1,"exchange":"a.b"},{"priority":1,"exchange":"a b"}]}"#;
        assert_eq!(field(RecordType::Mx, several), "records[1].exchange");
        let preference = r#"{"preference":20,"exchange":"mail.example.com"}"#;
        let mx = RecordData::from_json(RecordType::Mx, preference).unwrap();
        assert_eq!(mx.texts(), ["20 mail.example.com"]);
        assert_eq!(read(RecordType::Srv, &["1 2 x sip.example.com"]).unwrap_err().field, "port");
        assert_eq!(read(RecordType::Cname, &["a.b", "c.d"]).unwrap_err().field, "value");
        let error = read(RecordType::Srv, &["1 2 99999 a.b"]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "invalid SRV record: port: expected a number from 0 to 65535"
        );
    }
}
