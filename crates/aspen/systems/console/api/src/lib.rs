//! The API requests of the web console. The pages send the requests of other systems, so the console has few of
//! its own.

pub mod limits;
mod overview;

use aspen_api::{Kind, Needs, SecretText, family, record, request};
pub use overview::{
    BackupStatus, Backups, History, MemberReport, Overview, Point, RoundTrip, Timeline,
};

record! {
    /// The answer to [`CreateConsoleLink`].
    pub struct ConsoleLink {
        /// The part of the link after the member's address, such as `login?code=..`.
        pub path: SecretText,
        /// For how long it works, in milliseconds.
        pub ttl_ms: u64,
        /// Whether the cluster could not store it. It then works only at this member, and more than once.
        pub is_local: bool,
    }
}

request! {
    /// Asks a member for a link that logs a browser in with the caller's token, once.
    pub struct CreateConsoleLink {}
    number: family::CONSOLE, 0;
    reply: ConsoleLink;
    kind: |_| Kind::Node;
    needs: |_| Needs::AnyToken;

    /// Asks a member for its latest look at all members. Unlike `GetStatus`, it waits for no silent member.
    pub struct GetOverview {
        /// Whether the answer names backups, locks, queues, services, plugins and jobs.
        pub has_names: bool,
    }
    number: family::CONSOLE, 1;
    reply: Overview;
    kind: |_| Kind::Local;
    needs: |it| if it.has_names {
        Needs::Admin("list locks, queues and services")
    } else {
        Needs::AnyToken
    };

    /// Asks a member for its zone, its round trips and its history.
    pub struct GetMemberReport {}
    number: family::CONSOLE, 2;
    reply: MemberReport;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;
}
