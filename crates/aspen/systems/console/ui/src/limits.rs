//! Limits that apply to all pages of the web console.

use std::time::Duration;

/// Life of a session, unless its token ends first. Its row counts for the team's quota.
pub const SESSION_LIFE: Duration = Duration::from_secs(12 * 3_600);
/// Life of a link that logs in.
pub const LINK_LIFE: Duration = Duration::from_secs(600);
/// Life of a session that the cluster could not store, and that a logout therefore cannot end.
pub const LOCAL_SESSION_LIFE: Duration = Duration::from_secs(3_600);
/// Time for which a login waits for the store.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of fields of a form or a query.
pub const MAX_FORM_FIELDS: usize = 512;
/// Maximum number of rows of a list on one page.
pub const PAGE_ROWS: usize = 50;
/// Maximum number of pages that one member keeps up to date. Each is rendered again after [`LIVE_INTERVAL`].
pub const MAX_LIVE_PAGES: usize = 128;
/// Maximum number of live pages for one team, and for all callers without a login together.
pub const MAX_TEAM_LIVE_PAGES: usize = 16;
/// Time between two looks at a live page.
pub const LIVE_INTERVAL: Duration = Duration::from_millis(1_500);
/// Time in which the body of a form must arrive.
pub const FORM_TIME: Duration = Duration::from_secs(60);
/// Life of the audit's line about an action.
pub const ACTION_LINE_LIFE: Duration = Duration::from_secs(400 * 86_400);
/// Life of the audit's line about a refused action or login.
pub const REFUSAL_LINE_LIFE: Duration = Duration::from_secs(90 * 86_400);
/// Time for which an answer waits for its line of the audit.
pub const AUDIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size in bytes of a name in such a line. All names of a form fit into one line.
pub const MAX_AUDITED_FIELD_BYTES: usize = 220;
/// Maximum number of lines that a member writes in an hour about the refused actions of one team.
pub const MAX_REFUSED_ACTIONS: u32 = 100;
/// The same for refused logins. A flood leaves 130,000 lines of 100 bytes for each member.
pub const MAX_REFUSED_LOGINS: u32 = 60;
/// The same for the refused logins from one network.
pub const MAX_REFUSED_LOGINS_PER_NETWORK: u32 = 20;
/// Maximum size in bytes of a line that a page shows.
pub const MAX_SHOWN_LINE_BYTES: usize = 10_000;
