//! Terminal output for command-line programs: logs on stderr ([`start_logs`]), progress ([`watch`]), tables
//! ([`Table`]) and numbers with units.

mod progress;
mod recent;
mod table;
mod units;

use std::io::{IsTerminal, stderr};
use std::sync::{Arc, Mutex};

use net_types::{lock, write_log_field};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::debug_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

pub use progress::{Countdown, watch};
pub use recent::recent_log;
pub use table::Table;
pub use units::{Number, age, size};

type Rewrite = Arc<dyn Fn(&str) -> String + Send + Sync>;

static REWRITE: Mutex<Option<Rewrite>> = Mutex::new(None);

/// From now on, passes each field of the log through `rewrite`, for example to replace ids with names. The
/// function must not log.
pub fn rewrite_logs(rewrite: impl Fn(&str) -> String + Send + Sync + 'static) {
    *lock(&REWRITE) = Some(Arc::new(rewrite));
}

/// Writes logs to stderr, with colours if it is a terminal and `NO_COLOR` is not set.
///
/// `filter` has a level, or levels of crates, such as `warn` or `info,openraft=off`. The environment variable
/// `variable` replaces it. A variable that is no filter is reported on stderr and ignored.
///
/// # Panics
///
/// If the program has logs already, or if `filter` is no filter.
pub fn start_logs(variable: &str, filter: &str) {
    let given = std::env::var(variable).ok().filter(|text| !text.is_empty());
    let parsed = given.as_deref().map(str::parse::<Targets>);
    let bad = parsed.as_ref().and_then(|parsed| parsed.as_ref().err().map(ToString::to_string));
    let targets = parsed
        .and_then(Result::ok)
        .unwrap_or_else(|| filter.parse().expect("programs give a filter that is one"));
    let fields = debug_fn(|out, field, value| {
        let Some(rewrite) = lock(&REWRITE).clone() else {
            return write_log_field(out, field.name(), value);
        };
        write_log_field(out, field.name(), &format_args!("{}", rewrite(&format!("{value:?}"))))
    });
    let lines = tracing_subscriber::fmt::layer()
        .fmt_fields(fields.delimited(" "))
        .with_ansi(stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none())
        .with_writer(|| recent::LogWriter)
        // They would go to stderr as well, and a program does not end because its log has no reader.
        .log_internal_errors(false);
    tracing_subscriber::registry().with(lines).with(targets).init();
    if let Some(error) = bad {
        tracing::warn!("{variable} is ignored: {error}. Example: {variable}=info,openraft=off");
    }
}
