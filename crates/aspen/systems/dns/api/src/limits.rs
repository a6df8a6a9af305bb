//! Limits of DNS records and zones.

use core::time::Duration;

/// Maximum size in bytes of a domain name as text (RFC 1035).
pub const MAX_DOMAIN_BYTES: usize = 253;
/// Maximum number of labels of a domain name. A change compares a row for each of them.
pub const MAX_DOMAIN_LABELS: usize = 64;
/// Maximum number of aliases (CNAME) that a lookup follows.
pub const MAX_DNS_ALIASES: usize = 8;
/// Maximum number of values of one record type of a name.
pub const MAX_DNS_VALUES: usize = 100;
/// Maximum size in bytes of a text in a TXT record. Longer ones than 255 bytes are sent in pieces.
pub const MAX_DNS_TEXT_BYTES: usize = 4 << 10;
/// Maximum size in bytes of the JSON with the values of one record type of a name. They fit into an answer over
/// TCP.
pub const MAX_DNS_DATA_BYTES: usize = 32 << 10;
/// Maximum number of records or zones in one answer.
pub const MAX_DNS_RESULTS: usize = 1_000;
/// Size in bytes of records after which an answer ends early.
pub const MAX_DNS_RESULT_BYTES: usize = 4 << 20;
/// Maximum size in bytes of the description of a zone.
pub const MAX_ZONE_DESCRIPTION_BYTES: usize = 1 << 10;
/// Maximum time for which a resolver may keep a record (RFC 2181).
pub const MAX_DNS_TTL: Duration = Duration::from_secs((1 << 31) - 1);
/// Time for which resolvers keep a record if neither the record nor its zone says otherwise.
pub const DEFAULT_DNS_TTL: Duration = Duration::from_secs(300);
