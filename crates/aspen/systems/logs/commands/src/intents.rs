//! Determines the rights that a CLI command for logs or daemons needs. A token may allow some names only.

use aspen_api::Prefix;
use aspen_command::Failure;
use aspen_logs::Intent;
use net_commands::daemons::{DaemonCommand, RunDaemon};
use net_commands::logs::{
    AppendLog, ConsumeLog, CreateLog, GroupCommand, GroupName, LogCommand, RecoverLog, TailLog,
};

fn prefix(name: &str) -> Result<Prefix, Failure> {
    name.parse().map_err(|error| Failure::usage(format!("invalid name {name:?}: {error}")))
}

/// Digits of the id of a log, which can stand for its name.
const ID_DIGITS: usize = 32;

/// Whether only administrators use a log by this name: it is the mesh's own, or the name is an id, as of a log
/// whose name another one has.
fn is_for_operators(log: &str) -> bool {
    let is_id = log.len() == ID_DIGITS && log.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_id || log.starts_with("sys/")
}

pub(super) fn of_log(command: &LogCommand) -> Result<Vec<Intent>, Failure> {
    match command {
        LogCommand::Append(AppendLog { log, .. })
        | LogCommand::Tail(TailLog { log, .. })
        | LogCommand::Show { log: Some(log) }
        | LogCommand::Trim { log, .. }
            if is_for_operators(log) =>
        {
            Ok(vec![Intent::Operate {}])
        }
        LogCommand::Recover(RecoverLog { log: Some(log), .. })
        | LogCommand::Rm { log, .. }
        | LogCommand::Set { log, .. }
            if is_for_operators(log) || log.starts_with("daemon/") =>
        {
            Ok(vec![Intent::Operate {}])
        }
        LogCommand::Show { log: None } | LogCommand::Scrub { .. } => Ok(vec![Intent::Operate {}]),
        LogCommand::Move { .. } => {
            Ok(vec![Intent::Operate {}, Intent::Read { prefix: prefix("")? }])
        }
        LogCommand::Recover(RecoverLog { log: None, .. }) => Ok(vec![
            Intent::Operate {},
            Intent::Read { prefix: prefix("")? },
            Intent::Remove { prefix: prefix("")? },
        ]),
        LogCommand::Create(CreateLog { log, .. }) | LogCommand::Append(AppendLog { log, .. }) => {
            Ok(vec![Intent::Write { prefix: prefix(log)? }])
        }
        LogCommand::Tail(TailLog { log, .. })
        | LogCommand::Ls { prefix: log }
        | LogCommand::Consumers { log }
        | LogCommand::Group(GroupCommand::DeadLetters(GroupName { log, .. }))
        | LogCommand::Show { log: Some(log) } => Ok(vec![Intent::Read { prefix: prefix(log)? }]),
        LogCommand::Consume(ConsumeLog { name, .. }) => of_group(name),
        LogCommand::Group(command) => of_group(command.name()),
        LogCommand::Trim { log, .. }
        | LogCommand::Set { log, .. }
        | LogCommand::Recover(RecoverLog { log: Some(log), .. })
        | LogCommand::Rm { log, .. } => {
            let prefix = prefix(log)?;
            Ok(vec![Intent::Read { prefix: prefix.clone() }, Intent::Remove { prefix }])
        }
    }
}

fn of_group(name: &GroupName) -> Result<Vec<Intent>, Failure> {
    let prefix = prefix(&name.log)?;
    Ok(vec![Intent::Read { prefix: prefix.clone() }, Intent::Consume { prefix }])
}

/// What the program of a daemon needs.
fn of_program(inputs: &[String], output: Option<&str>) -> Result<Vec<Intent>, Failure> {
    let inputs = inputs.iter().map(|log| Ok(Intent::Read { prefix: prefix(log)? }));
    let output = output.map(|log| Ok(Intent::Write { prefix: prefix(log)? }));
    inputs.chain(output).collect()
}

pub(super) fn of_daemon(command: &DaemonCommand) -> Result<Vec<Intent>, Failure> {
    let daemon = |name: &str| Ok::<_, Failure>(Intent::Daemons { prefix: prefix(name)? });
    match command {
        DaemonCommand::Run(options) => {
            let RunDaemon { input, output, .. } = options;
            let mut wants = vec![daemon(&options.name())?];
            wants.extend(of_program(input, output.as_deref())?);
            Ok(wants)
        }
        DaemonCommand::Ls => Ok(vec![Intent::ReadDaemons { prefix: prefix("")? }]),
        DaemonCommand::Fork(fork) => Ok(vec![daemon(&fork.parent)?, daemon(&fork.name)?]),
        DaemonCommand::Show { name }
        | DaemonCommand::Why { name }
        | DaemonCommand::Lineage { name }
        | DaemonCommand::Logs { name, .. } => {
            Ok(vec![Intent::ReadDaemons { prefix: prefix(name)? }])
        }
        DaemonCommand::Skip { name, .. }
        | DaemonCommand::Rewind { name, .. }
        | DaemonCommand::Migrate { name, .. }
        | DaemonCommand::Update { name, .. }
        | DaemonCommand::Stop { name }
        | DaemonCommand::Scale { name, .. }
        | DaemonCommand::Start { name }
        | DaemonCommand::Rm { name, .. } => Ok(vec![daemon(name)?]),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Daemons {
        #[command(subcommand)]
        command: DaemonCommand,
    }

    #[test]
    fn a_command_needs_rights_to_what_it_names_alone() {
        let line = "x run /srv/counter.wasm --input clicks --input taps --output totals";
        let command = Daemons::parse_from(line.split(' ')).command;
        let prefix = |name: &str| prefix(name).unwrap();
        let expected = [
            Intent::Daemons { prefix: prefix("counter") },
            Intent::Read { prefix: prefix("clicks") },
            Intent::Read { prefix: prefix("taps") },
            Intent::Write { prefix: prefix("totals") },
        ];
        assert_eq!(of_daemon(&command).unwrap(), expected);
        let log = LogCommand::Ls { prefix: String::new() };
        assert_eq!(of_log(&log).unwrap(), [Intent::Read { prefix: Prefix::ALL }]);
    }
}
