//! The `aspen admin operator` command: the people who may command the mesh, and how commands are signed.

use std::time::Duration;

use clap::Subcommand;
use net_node::{EntityId, EntityKeypair, MeshNode, NodeId};
use net_operators::describe::listed;
use net_operators::{Admin, AdminLog, Applied, Command, EntryId, Order, Refusal, Verdict};
use net_redex::{ADMIN_LOG, LogsError};
use serde_json::{Value, json};

use crate::admin::clock;
use crate::audit::words;
use crate::preview::{Consent, Preview};
use crate::{Column, Exit, Failure, Mesh, Printer, aborted_by_signal};

/// Longest wait for the result of an order.
const OUTCOME_TIME: Duration = Duration::from_secs(900);
const COLUMNS: &[Column] =
    &[("OPERATOR", "operator"), ("KEY", "key"), ("REMOVED AT", "removed_at")];

/// `admin operator`.
#[derive(Debug, Subcommand)]
pub enum OperatorCommand {
    /// Add a person. From the first operator on, only operators may use `admin`
    #[command(after_help = "\
Examples:
  aspen --identity alice admin operator create alice --key 5f1c..    the first operator signs with her own key
  aspen --identity alice admin operator create bob --key 9be0..      his key, which `aspen admin operator ls` shows him

With two or more operators, two of them must sign changes of operators and emergency commands such as `freeze`.
Add a third one early: two can then remove a lost key at once, instead of after 24 hours.")]
    Create {
        /// Name of the person
        name: String,
        /// The person's key: the identity with which they sign, 64 hexadecimal digits
        #[arg(long, value_name = "ID")]
        key: EntityId,
    },
    /// List operators and their keys, and show your own key
    #[command(after_help = "\
Examples:
  aspen admin operator ls")]
    Ls,
    /// Remove a person. Their signatures count no more
    #[command(after_help = "\
Examples:
  aspen admin operator rm alice
  aspen admin operator rm alice --lost    too few operators are left to sign: remove her after 24 hours")]
    Rm {
        /// Name of the person
        name: String,
        /// The key is lost. This needs no operator's signature and takes effect after 24 hours. All nodes warn
        /// until then, and any operator can cancel it with `admin operator keep`
        #[arg(long)]
        lost: bool,
    },
    /// Cancel the removal of a person whose key was reported as lost
    #[command(after_help = "\
Examples:
  aspen --identity alice admin operator keep alice")]
    Keep {
        /// Name of the person
        name: String,
    },
}

/// The keys that sign commands.
pub struct Signer {
    /// The keys.
    pub keys: EntityKeypair,
    /// Whether they are in a file, so that they can belong to an operator.
    pub is_kept: bool,
    /// The option that chooses them, for errors.
    pub option: &'static str,
}

/// The admin log, and who appends to it.
pub(crate) struct AdminSession<'a> {
    pub(crate) log: AdminLog,
    signer: &'a Signer,
    node: NodeId,
    own: MeshNode,
}

/// Explains why a system log does not answer, and how to recover it.
pub(crate) fn unavailable(log: &str, error: LogsError) -> Failure {
    let why = match &error {
        LogsError::UnderReplicated { have, all, .. } => {
            format!("only {have} of {all} replicas answer")
        }
        LogsError::Timeout(_) | LogsError::Unreachable(_) => error.to_string(),
        _ => return error.into(),
    };
    let message = format!(
        "cannot use the log {log}: {why}. See its replicas with `aspen log show {log}`, and start the offline \
         nodes. If most of them are lost for good, run: aspen log recover --all"
    );
    Failure { message, ..error.into() }
}

impl<'a> AdminSession<'a> {
    /// Reads the log, and prints its warnings.
    pub(crate) async fn open(
        mesh: &Mesh,
        signer: &'a Signer,
        printer: &Printer,
    ) -> Result<Self, Failure> {
        let fail = |error| unavailable(ADMIN_LOG, error);
        let mut log =
            AdminLog::open(mesh.admin_key, &mesh.logs(), mesh.timeout).await.map_err(fail)?;
        log.read().await.map_err(fail)?;
        for warning in log.admin().conditions(net_clock::now()).0.warnings {
            printer.note(&format!("warning: {warning}"));
        }
        Ok(Self { log, signer, node: mesh.gate.node(), own: mesh.node.clone() })
    }

    /// What holds now.
    pub(crate) fn admin(&self) -> Admin {
        self.log.admin().at(net_clock::now())
    }

    /// Signs and appends a command. Returns false if it waits for a second operator, after saying so.
    pub(crate) async fn command(
        &mut self,
        command: Command,
        printer: &Printer,
    ) -> Result<bool, Failure> {
        let applied = self.log.command(&self.signer.keys, self.node, command).await;
        let applied = applied.map_err(|error| match unavailable(ADMIN_LOG, error) {
            Failure { exit: Exit::Timeout, message, .. } => {
                Failure::new(Exit::Timeout, format!("the command may still take effect; {message}"))
            }
            failure => failure,
        })?;
        let id = applied.id;
        match &applied.verdict {
            Verdict::Done if applied.order().is_some() => {
                self.outcome(id, printer).await.map(|()| true)
            }
            Verdict::Done => Ok(true),
            Verdict::Waiting => {
                printer.note(&format!(
                    "this has no effect yet. Another operator must sign it within 10 min, with `admin sign {id}`"
                ));
                printer.record(&json!({ "state": "waiting", "id": id.to_string() }))?;
                Ok(false)
            }
            Verdict::Refused(refusal) => Err(self.failure(refusal)),
        }
    }

    /// Shows what an order would do, asks, and has it carried out.
    pub(crate) async fn order(
        &mut self,
        mesh: &Mesh,
        order: Order,
        consent: Consent,
        printer: &Printer,
    ) -> Result<(), Failure> {
        let command = Command::Order { order };
        if consent.obtain(Preview::of(mesh, &self.admin(), &command, printer), printer).await?
            && self.command(command.clone(), printer).await?
        {
            printer.record(&json!({ "what": words(&command, printer), "state": "done" }))?;
        }
        Ok(())
    }

    /// Waits until the node has carried out the order of an entry.
    async fn outcome(&mut self, id: EntryId, printer: &Printer) -> Result<(), Failure> {
        printer.progress(
            "the node carries the command out. Ctrl-C does not stop it; `admin audit` shows the result",
        );
        let read = async {
            loop {
                let Applied { command, node, verdict, .. } = self.log.next(None).await?;
                if let (Command::Outcome { entry, failures, .. }, Verdict::Done) =
                    (command, verdict)
                    && (node, &entry[..]) == (self.node, &id.0[..])
                {
                    return if failures.is_empty() {
                        Ok(())
                    } else {
                        Err(Failure::other(listed(&failures)))
                    };
                }
            }
        };
        let unknown =
            "the node has not told the result, and may have done a part. See: aspen admin audit";
        tokio::select! {
            read = tokio::time::timeout(OUTCOME_TIME, self.own.while_alive(self.node, read)) => {
                read.ok().flatten().unwrap_or_else(|| Err(Failure::new(Exit::Timeout, unknown)))
            }
            stopped = aborted_by_signal() => stopped,
        }
    }

    fn failure(&self, refusal: &Refusal) -> Failure {
        let exit = match refusal {
            Refusal::Signature
            | Refusal::NotOperator(_)
            | Refusal::SameOperator(_)
            | Refusal::NoProof
            | Refusal::Frozen
            | Refusal::AuthorRemoved => Exit::Denied,
            Refusal::NoOperator(_) | Refusal::NotWaiting | Refusal::NotLost(_) => Exit::NotFound,
            Refusal::Exists(_) | Refusal::Lost(_) => Exit::Exists,
            Refusal::Invalid(_) | Refusal::TooLong(_) => Exit::Usage,
            Refusal::Stale(_)
            | Refusal::Repeated
            | Refusal::Busy
            | Refusal::NotInLog
            | Refusal::Full(_)
            | Refusal::Asking
            | Refusal::NotAsked
            | Refusal::InMaintenance => Exit::Failed,
        };
        let help = match refusal {
            Refusal::NotOperator(_) | Refusal::NoProof => {
                format!(". Choose the key with {}", self.signer.option)
            }
            Refusal::Frozen => ". End that with: aspen admin thaw".to_owned(),
            Refusal::NotWaiting => ". List them with: aspen admin status".to_owned(),
            Refusal::NoOperator(_) => ". List operators with: aspen admin operator ls".to_owned(),
            Refusal::InMaintenance => ". End that with: aspen admin exit-maintenance".to_owned(),
            _ => String::new(),
        };
        Failure::new(exit, format!("{refusal}{help}"))
    }
}

fn row(admin: &Admin, name: &str) -> Value {
    let key = admin.operators().get(name).map(ToString::to_string);
    json!({ "operator": name, "key": key, "removed_at": admin.removal_of(name).map(clock) })
}

/// Runs a command about operators.
#[net_task::boxed(?Send)]
pub async fn run(
    mesh: &Mesh,
    signer: &Signer,
    command: &OperatorCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    let mut session = AdminSession::open(mesh, signer, printer).await?;
    match command {
        OperatorCommand::Create { name, key } => {
            let add = Command::AddOperator { name: name.clone(), key: *key };
            if !session.command(add, printer).await? {
                return Ok(());
            }
            if session.admin().operators().len() == 2 {
                printer.note(
                    "from now on, two operators must sign emergency commands and changes of operators. Add a third one: with \
                     two, a lost key blocks these commands for 24 hours",
                );
            }
            printer.record(&json!({ "operator": name, "key": key.to_string() }))
        }
        OperatorCommand::Ls => {
            let admin = session.admin();
            let operators = admin.operators();
            if operators.is_empty() {
                printer.note(
                    "there are no operators, so commands need no signatures. Add one with `admin operator create`",
                );
            }
            if signer.is_kept {
                printer.note(&format!("your key is {}", signer.keys.entity_id()));
            }
            printer.table(&operators.keys().map(|name| row(&admin, name)).collect(), COLUMNS)
        }
        OperatorCommand::Rm { name, lost: true } => {
            session.command(Command::LoseOperator { name: name.clone() }, printer).await?;
            printer.note(&format!(
                "{name} stays an operator for 24 hours. Any operator can cancel the removal with `admin operator keep {name}`"
            ));
            printer.record(&row(&session.admin(), name))
        }
        OperatorCommand::Keep { name } => {
            session.command(Command::KeepOperator { name: name.clone() }, printer).await?;
            printer.record(&row(&session.admin(), name))
        }
        OperatorCommand::Rm { name, lost: false } => {
            if session.command(Command::RemoveOperator { name: name.clone() }, printer).await? {
                printer.record(&json!({ "operator": name, "removed": true }))
            } else {
                Ok(())
            }
        }
    }
}
