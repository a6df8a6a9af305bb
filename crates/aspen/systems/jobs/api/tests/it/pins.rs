//! Compares the bytes of requests and their replies with pinned ones. The tests of schedules use it too.

use aspen_api::codec::Wire;
use aspen_api::{Request, RequestVisitor};

/// Samples of the requests of a crate. As a visitor it checks that each request has one.
#[derive(Default)]
pub(crate) struct Pins(Vec<String>);

fn hex<T: Wire>(value: &T) -> String {
    let bytes = value.to_bytes();
    assert_eq!(T::from_bytes(bytes.clone()).unwrap().to_bytes(), bytes);
    (0..bytes.len()).for_each(|end| assert!(T::from_bytes(bytes.slice(..end)).is_err()));
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Pins {
    pub(crate) fn pin<R: Request>(&mut self, request: &R, reply: &R::Reply) {
        self.0.push(format!("{} {} [{}] [{}]", R::NUMBER, R::NAME, hex(request), hex(reply)));
    }

    pub(crate) fn check(&self, pinned: &str) {
        assert!(self.0.iter().eq(pinned.lines()), "the bytes are:\n{}\n", self.0.join("\n"));
    }
}

impl RequestVisitor for Pins {
    fn visit<R: Request>(&mut self) {
        let start = format!("{} {} ", R::NUMBER, R::NAME);
        assert!(self.0.iter().any(|line| line.starts_with(&start)), "{start}is not pinned");
    }
}
