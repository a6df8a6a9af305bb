//! Previews the effect of an operator's CLI command. `--preview`, the question before a command and the second
//! signer all show this preview.

use clap::Args;
use net_daemons::DaemonInfo;
use net_health::Question;
use net_node::NodeId;
use net_operators::{Admin, Command, Order};
use serde_json::{Value, json};

use crate::audit::words;
use crate::input::confirm;
use crate::{Exit, Failure, Mesh, Printer, Text, aborted_by_signal, say};

/// Maximum number of daemons or logs that a preview names.
const MAX_NAMED: usize = 20;

/// The options of a command that shows its effects first.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Consent {
    /// Show what the command would do, and change nothing
    #[arg(long, alias = "dry-run")]
    pub preview: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

/// The effects of a command, as far as they can be told now.
#[derive(Clone, Debug, Default)]
pub struct Preview {
    /// The command in words.
    pub what: String,
    /// What would change, a sentence each.
    pub effects: Vec<String>,
    /// What would be at risk, or why the command would be refused.
    pub warnings: Vec<String>,
    /// Operators who must sign it.
    pub signatures: usize,
}

pub(crate) fn named(names: &[String], one: &str) -> String {
    let more = if names.len() > MAX_NAMED { ", .." } else { "" };
    match names {
        [] => format!("no {one}"),
        [name] => format!("the {one} {name}"),
        _ => format!(
            "{} {one}s ({}{more})",
            names.len(),
            names[..names.len().min(MAX_NAMED)].join(", ")
        ),
    }
}

impl Preview {
    /// Asks the mesh. Fails if a daemon or a log of the command does not exist.
    #[net_task::boxed(?Send)]
    pub async fn of(
        mesh: &Mesh,
        admin: &Admin,
        command: &Command,
        printer: &Printer,
    ) -> Result<Self, Failure> {
        let mut preview = Self {
            what: words(command, printer),
            signatures: admin.needed(command),
            ..Self::default()
        };
        preview
            .warnings
            .extend(admin.check(command).err().map(|refusal| format!("it is refused: {refusal}")));
        match command {
            Command::Cordon { node } => {
                let daemons = preview.daemons_on(mesh, *node).await?;
                let logs = logs_on(mesh, *node).await?;
                let daemons: Vec<_> = daemons.into_iter().map(|it| it.name).collect();
                preview.add(format!(
                    "it keeps {} and {}, and gets nothing new",
                    named(&daemons, "daemon"),
                    named(&logs, "log")
                ));
            }
            Command::Uncordon { node } | Command::ExitMaintenance { node } => {
                let is_cordoned = matches!(command, Command::ExitMaintenance { .. })
                    && admin.cordons().contains(&NodeId(*node));
                let is_apart = matches!(command, Command::Uncordon { .. })
                    && admin.maintenances().contains_key(&NodeId(*node));
                preview.add(if is_cordoned || is_apart {
                    "it stays out of service: a cordon and a maintenance end separately"
                } else {
                    "daemons, replicas and files may move to it again"
                });
            }
            Command::EnterMaintenance { node, .. } | Command::ForceMaintenance { node, .. } => {
                preview.emptying(mesh, *node, printer).await?;
                preview.add(format!(
                    "it keeps {}, and leads none",
                    named(&logs_on(mesh, *node).await?, "log")
                ));
            }
            Command::Freeze { .. } => preview.effects = crate::ice::freeze::effects(mesh).await?,
            Command::Thaw {} => preview.add(match admin.conditions(net_clock::now()).0.freeze {
                Some(freeze) => {
                    format!("moves, repairs and changes of daemons continue. Until now {freeze}")
                }
                None => "nothing changes: the mesh is not frozen".to_owned(),
            }),
            Command::Order { order } => preview.order(mesh, order).await?,
            // Their words say all.
            Command::AddOperator { .. }
            | Command::RemoveOperator { .. }
            | Command::LoseOperator { .. }
            | Command::KeepOperator { .. }
            | Command::Sign { .. }
            | Command::Drained { .. }
            | Command::Note { .. }
            | Command::Answer { .. }
            | Command::Outcome { .. } => {}
        }
        Ok(preview)
    }

    /// The same for a drain, which is a cordon and a request to the node.
    #[net_task::boxed(?Send)]
    pub async fn of_drain(
        mesh: &Mesh,
        admin: &Admin,
        node: NodeId,
        printer: &Printer,
    ) -> Result<Self, Failure> {
        let signatures = admin.needed(&Command::Cordon { node: node.0 });
        let mut preview =
            Self { what: format!("drain {}", printer.title(node)), signatures, ..Self::default() };
        let freeze = admin.conditions(net_clock::now()).0.freeze;
        preview.warnings.extend(freeze.map(|freeze| format!("it is refused: {freeze}")));
        preview.emptying(mesh, node.0, printer).await?;
        preview.add("it keeps its logs and files, and gets nothing new until `admin uncordon`");
        Ok(preview)
    }

    fn add(&mut self, effect: impl Into<String>) {
        self.effects.push(effect.into());
    }

    async fn daemons_on(&mut self, mesh: &Mesh, node: u64) -> Result<Vec<DaemonInfo>, Failure> {
        let mut all = mesh.daemons().list().await?;
        let unknown = all.iter().filter(|it| it.host.is_none() && it.phase == "unreachable");
        let unknown: Vec<_> = unknown.map(|it| it.name.clone()).collect();
        if !unknown.is_empty() {
            self.warnings.push(format!("cannot tell the node of {}", named(&unknown, "daemon")));
        }
        all.retain(|daemon| daemon.host == Some(node));
        Ok(all)
    }

    async fn emptying(&mut self, mesh: &Mesh, node: u64, printer: &Printer) -> Result<(), Failure> {
        let names: Vec<_> =
            self.daemons_on(mesh, node).await?.into_iter().map(|it| it.name).collect();
        self.add(format!("other nodes take {}", named(&names, "daemon")));
        let verdict =
            mesh.verdict(&Question { without: vec![node], is_for_good: false }, printer).await?;
        self.warnings
            .extend(verdict.lines().iter().map(|line| format!("without the node: {line}")));
        Ok(())
    }

    async fn order(&mut self, mesh: &Mesh, order: &Order) -> Result<(), Failure> {
        let effect = match order {
            Order::RestartDaemons { node } => {
                let daemons =
                    self.daemons_on(mesh, *node).await?.into_iter().filter(DaemonInfo::works);
                let names: Vec<_> = daemons.map(|it| it.name).collect();
                format!(
                    "it restarts {}, one at a time. Each keeps its state",
                    named(&names, "working daemon")
                )
            }
            Order::InvalidatePlacement { node } => {
                let names: Vec<_> =
                    self.daemons_on(mesh, *node).await?.into_iter().map(|it| it.name).collect();
                format!("{} may move at once to a better node. Pins end", named(&names, "daemon"))
            }
            Order::ClearAvoidList { .. } => {
                "daemons may move to it again. If it is still slow, it is listed again".to_owned()
            }
            Order::FlushAvoidLists {} => {
                "daemons may move to all nodes that have failed lately. Slow nodes are listed again"
                    .to_owned()
            }
            Order::DropReplicas { node, logs } => {
                let mut names: Vec<_> = logs.split_whitespace().map(str::to_owned).collect();
                let held = logs_on(mesh, *node).await?;
                names
                    .iter()
                    .try_for_each(|name| check_replica(held.contains(name), *node, name))?;
                if names.is_empty() {
                    names = held;
                }
                format!(
                    "other nodes copy {}. A replica that no other node takes stays",
                    named(&names, "log")
                )
            }
            Order::ForceEvictReplica { node, log } => {
                let status = mesh.logs().status(log).await?;
                let faulty =
                    status.replicas.iter().filter(|it| it.node != *node && it.fault.is_some());
                self.warnings.extend(faulty.map(|it| {
                    format!("the replica on {} has a fault. The eviction may wait until that is repaired", NodeId(it.node))
                }));
                let members = status.log.manifest.members;
                check_replica(members.contains(node), *node, log)?;
                let left = members.len() - 1;
                self.warnings.push(format!(
                    "if no other node takes it, the log has {left} replicas for an hour"
                ));
                "the node deletes its copy of the log".to_owned()
            }
            Order::ForceRestartDaemon { daemon } => {
                let phase = mesh.daemons().show(daemon).await?.phase;
                format!(
                    "its state is \"{phase}\". It starts at once from its last saved state, and repeats the events since"
                )
            }
            Order::ForceCutover { daemon, to } | Order::KillMigration { daemon, to } => {
                let shown = mesh.daemons().show(daemon).await?;
                self.warnings
                    .extend((shown.target != Some(*to)).then(|| "this move is over".to_owned()));
                self.warnings
                    .extend(shown.target_reason.map(|reason| format!("the target: {reason}")));
                if matches!(order, Order::ForceCutover { .. }) {
                    "the target takes the daemon, and its host can write no more. Each event counts once"
                } else {
                    "the daemon stays on its host"
                }
                .to_owned()
            }
        };
        self.add(effect);
        Ok(())
    }

    /// The preview for people.
    pub fn lines(&self, printer: &Printer) -> Vec<String> {
        let effects = self.effects.iter().map(|effect| format!("  {effect}"));
        let warnings = self.warnings.iter().map(|warning| format!("  warning: {warning}"));
        let second = (self.signatures > 1).then(|| "  two operators must sign it".to_owned());
        let all =
            [format!("{}:", self.what)].into_iter().chain(effects).chain(warnings).chain(second);
        all.map(|line| crate::audit::one_line(&printer.renamed(&line))).collect()
    }

    /// The preview for programs.
    pub fn json(&self) -> Value {
        json!({ "what": self.what, "effects": self.effects, "warnings": self.warnings, "signatures": self.signatures })
    }
}

async fn logs_on(mesh: &Mesh, node: u64) -> Result<Vec<String>, Failure> {
    let logs = mesh.logs().list_known().await?.0.into_iter().map(|log| log.manifest);
    Ok(logs.filter(|log| log.members.contains(&node)).map(|log| log.name).collect())
}

fn check_replica(has_replica: bool, node: u64, log: &str) -> Result<(), Failure> {
    let message =
        || format!("node {} has no replica of {log:?}. See: aspen log show {log}", NodeId(node));
    has_replica.then_some(()).ok_or_else(|| Failure::new(Exit::NotFound, message()))
}

impl Consent {
    /// Shows a preview, and asks the person. Returns false if only the preview was wanted.
    pub(crate) async fn obtain(
        self,
        preview: impl Future<Output = Result<Preview, Failure>>,
        printer: &Printer,
    ) -> Result<bool, Failure> {
        let preview = tokio::select! {
            preview = preview => preview?,
            stopped = aborted_by_signal() => return stopped.map(|()| false),
        };
        let lines = preview.lines(printer);
        if self.preview {
            return printer.result(&preview.json(), &Text::lines(&lines)).map(|()| false);
        }
        if self.yes {
            printer.note(&lines.join("\n"));
            return Ok(true);
        }
        say(&lines.join("\n"));
        // On a thread of its own, so that sessions stay up and Ctrl-C works while the person reads.
        let (sender, answer) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || sender.send(confirm("Continue?")));
        tokio::select! {
            Ok(answer) = answer => answer.map(|()| true),
            stopped = aborted_by_signal() => stopped.map(|()| false),
        }
    }
}
