//! Runs a child command for an item of `aspen queue dequeue`, and holds the item meanwhile.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::process::Stdio;
use std::time::Duration;

use aspen_api::{ApiError, Key};
use aspen_client::{Client, Renewal};
use aspen_command::{Exit, Failure};
use aspen_coordination::queue::{
    Delivered, QueueAck, QueueAckAndDequeue, QueueExtend, QueueNack, Receipt, Verdict,
};
use net_commands::process::{Process, Signals};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::{Instant, timeout_at};

use super::millis;

/// What runs a command for items.
pub(super) struct Worker<'a> {
    pub(super) client: &'a Client,
    pub(super) name: &'a Key,
    pub(super) visibility: Duration,
    pub(super) program: &'a OsStr,
    pub(super) arguments: &'a [OsString],
    pub(super) consumer: &'a str,
    /// Whether it takes one item after the other.
    pub(super) is_forever: bool,
}

/// An item that came with the acknowledgement of the item before it.
pub(super) struct Next {
    pub(super) taken: Delivered,
    /// When the request left. It did not wait, so the visibility timeout began soon after.
    pub(super) asked: Instant,
}

/// How a command ended.
pub(super) struct Done {
    pub(super) code: u8,
    /// Whether this process was asked to end meanwhile.
    pub(super) is_interrupted: bool,
}

impl Worker<'_> {
    /// Runs the command for an item, keeps the item meanwhile, and then acknowledges it or gives it back.
    /// `asked` is that of [`Next`], if the item came that way. `next` gets the item that comes with the
    /// acknowledgement, even if this item was lost.
    pub(super) async fn work(
        &self,
        (taken, asked): (&Delivered, Option<Instant>),
        signals: &mut Signals,
        next: &mut Option<Next>,
    ) -> Result<Done, Failure> {
        // `signals` go to the command, these say that they have come.
        let mut interruptions = Signals::listen()?;
        let mut process = match self.start(taken) {
            Ok(process) => process,
            Err(failure) => {
                self.give_back(taken, Verdict::Release, None).await?;
                return Err(failure);
            }
        };
        let ended = tokio::select! {
            biased;
            code = process.end(signals) => Ok(code?),
            why = self.keep(&taken.receipt, asked) => Err(why),
        };
        let code = match ended {
            Ok(code) => code,
            Err(why) => {
                process.stop(signals).await?;
                return Err(self.lost(taken, &why));
            }
        };
        let is_interrupted = timeout_at(Instant::now(), interruptions.next()).await.is_ok();
        let is_settled = match (code, is_interrupted) {
            (0, false) if self.is_forever => self.acknowledge_and_take(taken, next).await?,
            (0, _) => {
                let name = self.name.clone();
                let receipts = vec![taken.receipt.clone()];
                self.client.send(QueueAck { name, receipts }).await?.is_success()
            }
            (_, true) => self.give_back(taken, Verdict::Release, None).await?,
            (code, false) => {
                let error = format!("the command ended with exit code {code}");
                self.give_back(taken, Verdict::Retry, Some(error)).await?
            }
        };
        if is_settled {
            Ok(Done { code, is_interrupted })
        } else {
            Err(self.lost(taken, "its time was over when the command ended"))
        }
    }

    /// Returns whether the item was still this worker's.
    async fn acknowledge_and_take(
        &self,
        taken: &Delivered,
        next: &mut Option<Next>,
    ) -> Result<bool, ApiError> {
        let request = QueueAckAndDequeue {
            name: self.name.clone(),
            receipts: vec![taken.receipt.clone()],
            consumer: self.consumer.to_owned(),
            max_items: 1,
            visibility_timeout_ms: Some(millis(self.visibility)),
        };
        let asked = Instant::now();
        let mut advanced = self.client.send(request).await?;
        *next = advanced.items.pop().map(|taken| Next { taken, asked });
        Ok(advanced.acknowledged.is_success())
    }

    fn start(&self, taken: &Delivered) -> Result<Process, Failure> {
        let item = &taken.item;
        let mut command = Command::new(self.program);
        command.args(self.arguments).stdin(Stdio::piped());
        command.env("ASPEN_QUEUE", OsStr::from_bytes(self.name.as_bytes()));
        command.env("ASPEN_ITEM_ID", item.item_id.to_string());
        command.env("ASPEN_ATTEMPT", item.info.attempts.to_string());
        let mut process = Process::spawn(command)?;
        let stdin = process.take_stdin();
        let payload = item.payload.clone();
        net_task::spawn(async move {
            if let Some(mut stdin) = stdin {
                // A command need not read all of it.
                let _ = stdin.write_all(&payload).await;
            }
        });
        Ok(process)
    }

    /// Extends the visibility timeout as long as that is possible, and returns why the item is lost.
    async fn keep(&self, receipt: &Receipt, asked: Option<Instant>) -> String {
        let extend = async |within| {
            let extend = QueueExtend {
                name: self.name.clone(),
                receipt: receipt.clone(),
                visibility_timeout_ms: millis(self.visibility),
            };
            Ok(self.client.send_within(extend, within).await?.is_success)
        };
        if let Some(asked) = asked.filter(|asked| asked.elapsed() < self.visibility / 3) {
            return Renewal::new(self.visibility, asked).keep(extend).await;
        }
        let now = Instant::now();
        let mut renewal = Renewal::new(self.visibility, now);
        // The request for the item may have waited: only an extension says how old the delivery is.
        match renewal.renew(now + self.visibility, extend).await {
            Ok(()) => renewal.keep(extend).await,
            Err(why) => why,
        }
    }

    pub(super) async fn give_back(
        &self,
        taken: &Delivered,
        verdict: Verdict,
        error: Option<String>,
    ) -> Result<bool, ApiError> {
        let name = self.name.clone();
        let receipt = taken.receipt.clone();
        let nack = QueueNack { name, receipt, verdict, delay_ms: 0, error };
        Ok(self.client.send(nack).await?.is_success)
    }

    /// The item may have gone to another consumer.
    fn lost(&self, taken: &Delivered, why: &str) -> Failure {
        let id = taken.item.item_id;
        let message = format!("lost item {id}: {why}; another consumer gets it");
        Failure { exit: Exit::Failed, code: "ITEM_LOST", message }
    }
}
