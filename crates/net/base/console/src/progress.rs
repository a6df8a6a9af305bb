//! Shows the progress of long work on stderr, if stderr is a terminal.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use indicatif::{HumanBytes, ProgressBar, ProgressStyle};
use net_types::Progress;

/// Time between two checks of the progress.
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Does work that may take long, and shows how far it is. The line disappears at the end.
pub async fn watch<T>(is_hidden: bool, progress: &Progress, work: impl Future<Output = T>) -> T {
    let bar = if is_hidden { ProgressBar::hidden() } else { ProgressBar::no_length() };
    let style = |text: &str| {
        let style = ProgressStyle::with_template(text);
        style.unwrap_or_else(|_| ProgressStyle::default_spinner())
    };
    bar.set_style(style("{bytes}  {bytes_per_sec}  {msg}"));
    let mut work = pin!(work);
    let done = loop {
        tokio::select! {
            done = &mut work => break done,
            () = tokio::time::sleep(REFRESH_INTERVAL) => {}
        }
        let at = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed);
        let total = at(&progress.total);
        let copied = at(&progress.copied);
        if total > 0 && bar.length().is_none() {
            bar.set_length(total);
            bar.set_style(style(
                "[{bar:30}] {bytes} of {total_bytes}  {bytes_per_sec}  {eta} left  {msg}",
            ));
        }
        bar.set_position(at(&progress.done));
        if copied > 0 {
            bar.set_message(format!("copied to other nodes: {}", HumanBytes(copied)));
        }
    };
    bar.finish_and_clear();
    done
}

/// A bar for work that tells only how much is left. It disappears when it is dropped.
pub struct Countdown(ProgressBar);

impl Countdown {
    /// An empty bar.
    pub fn new(is_hidden: bool) -> Self {
        let bar = if is_hidden { ProgressBar::hidden() } else { ProgressBar::new(1) };
        let style = ProgressStyle::with_template("[{bar:30}] {elapsed}  {msg}");
        Self(bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar())))
    }

    /// Shows what is left, as a part of the most that was ever left.
    pub fn set(&self, left: u64, text: String) {
        let all = self.0.length().unwrap_or(0).max(left);
        self.0.set_length(all);
        self.0.set_position(if all > 1 { all - left } else { 0 });
        self.0.set_message(text);
    }
}

impl Drop for Countdown {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
