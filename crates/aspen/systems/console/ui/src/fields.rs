//! Parses the fields of the web console's query strings and forms (`application/x-www-form-urlencoded`). Values
//! are bytes, since keys are.

use std::fmt::Display;
use std::ops::Deref;
use std::str::FromStr;

use aspen_api::{ApiError, ErrorCode, invalid};
use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use maud::{Markup, html};
use net_types::lock;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode, percent_encode};

use crate::audit::SharedAction;
use crate::limits::{FORM_TIME, MAX_FORM_FIELDS};
use crate::visit::Admission;
use crate::{Page, Stop, hidden};

const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// Ends the name of a field whose value is encoded twice. Browsers change line ends and invalid UTF-8
/// otherwise.
pub(crate) const EXACT: &str = ".exact";
const CONFIRMED: &str = "confirmed";

/// Bytes as a part of a path or of a query. Slashes stay.
pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    percent_encode(bytes.as_ref(), ESCAPED).to_string()
}

/// A path with a query. Empty values are left out. Put names into the query: browsers resolve `..` in a path.
pub fn link(path: &str, fields: &[(&str, &[u8])]) -> String {
    let fields = fields.iter().filter(|(_, value)| !value.is_empty());
    let pairs: Vec<_> = fields.map(|(name, value)| format!("{name}={}", encode(value))).collect();
    if pairs.is_empty() { path.to_owned() } else { format!("{path}?{}", pairs.join("&")) }
}

/// Names with values.
#[derive(Clone, Default)]
pub struct Fields(Vec<(String, Bytes)>);

impl Fields {
    pub(crate) fn parse(text: &[u8]) -> Result<Self, ApiError> {
        let text: Vec<u8> =
            text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        let field = |pair: &[u8]| {
            let mut halves = pair.splitn(2, |byte| *byte == b'=').map(percent_decode);
            let name = halves.next()?.decode_utf8_lossy();
            let value: Bytes = halves.next().into_iter().flatten().collect();
            Some(match name.strip_suffix(EXACT) {
                Some(name) => (name.to_owned(), percent_decode(&value).collect()),
                None => (name.into_owned(), value),
            })
        };
        let pairs = text.split(|byte| *byte == b'&').filter(|pair| !pair.is_empty());
        let all: Vec<_> = pairs.take(MAX_FORM_FIELDS + 1).filter_map(field).collect();
        (all.len() <= MAX_FORM_FIELDS)
            .then_some(Self(all))
            .ok_or_else(|| invalid("the form has too many fields"))
    }

    /// All values of a name.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &Bytes> {
        self.0.iter().filter(move |(own, _)| own == name).map(|(_, value)| value)
    }

    /// The first value; empty if there is none.
    pub fn bytes(&self, name: &str) -> Bytes {
        self.all(name).next().cloned().unwrap_or_default()
    }

    /// The same as text.
    pub fn text(&self, name: &str) -> Result<String, ApiError> {
        String::from_utf8(self.bytes(name).into())
            .map_err(|_| invalid(format!("the field {name} is not UTF-8")))
    }

    /// The text of a `textarea`, whose lines browsers end with CRLF.
    pub fn lines(&self, name: &str) -> Result<String, ApiError> {
        Ok(self.text(name)?.replace("\r\n", "\n"))
    }

    /// `None` if the field is absent or empty.
    pub fn optional<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let parsed =
            Some(self.text(name)?).filter(|text| !text.is_empty()).map(|text| text.parse());
        parsed.transpose().map_err(|error| invalid(format!("invalid {name}: {error}")))
    }

    /// A field that must not be empty.
    pub fn required<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, ApiError> {
        self.optional(name)?.ok_or_else(|| invalid(format!("the field {name} is empty")))
    }
}

/// The body of a `POST`. Handlers take it as their last argument.
pub struct Form {
    fields: Fields,
    action: String,
    audited: SharedAction,
}

impl Deref for Form {
    type Target = Fields;

    fn deref(&self) -> &Fields {
        &self.fields
    }
}

impl<S: Send + Sync> FromRequest<S> for Form {
    type Rejection = Stop;

    async fn from_request(request: Request, state: &S) -> Result<Self, Stop> {
        let admission = request
            .extensions()
            .get::<Admission>()
            .cloned()
            .ok_or_else(|| invalid("the form is no part of the console"))?;
        let body = tokio::time::timeout(FORM_TIME, Bytes::from_request(request, state)).await;
        let body = body.ok().and_then(Result::ok).ok_or_else(|| {
            ApiError::new(ErrorCode::TooLarge, "the form is too large or incomplete")
        })?;
        // The sender decides when the body arrives.
        admission.check_again().await?;
        let fields = Fields::parse(&body)?;
        lock(&admission.action).form = fields.clone();
        Ok(Self { fields, action: admission.address, audited: admission.action })
    }
}

impl Form {
    /// Whether the person has seen the page of [`Form::confirm`], and agreed.
    pub fn is_confirmed(&self) -> bool {
        !self.bytes(CONFIRMED).is_empty()
    }

    /// Stops with a page that asks, and that sends the same fields again. `preview` is inside that form: add a
    /// [`hidden`] field with the version that it shows, and act on that version only.
    pub fn confirm(&self, question: Page, preview: Markup, button: &str) -> Result<(), Stop> {
        if self.is_confirmed() {
            return Ok(());
        }
        lock(&self.audited).is_question = true;
        let back = question.trail.last().map_or("/", |(_, link)| link).to_owned();
        let form = html! {
            form.card.confirm method="post" action=(self.action) {
                (hidden(CONFIRMED, "yes")) (preview)
                @for (name, value) in &self.fields.0 { (hidden(name, value)) }
                div.bar { button.danger { (button) } a.button href=(back) data-cancel { "Cancel" } }
            }
        };
        Err(Stop::Response(Box::new(question.show(form)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_bytes_survive_a_link_and_a_hidden_field(bytes: Vec<u8>) {
            let text = encode(&bytes);
            assert!(text.chars().all(|c| c.is_ascii_alphanumeric() || "%/-_.~".contains(c)));
            let fields = Fields::parse(format!("ab=1&a={text}&b{EXACT}={}", encode(&text)).as_bytes())?;
            assert!(fields.bytes("a") == bytes && fields.bytes("b") == bytes);
        }
    }
}
