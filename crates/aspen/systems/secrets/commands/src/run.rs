//! The `aspen secret run` command: runs a command with secrets as environment variables.

use std::collections::BTreeMap;
use std::ffi::OsString;

use aspen_command::{Failure, Outcome, Session, ended_with};
use clap::Args;
use net_commands::process::{Process, Signals};
use serde_json::Value;
use tokio::process::Command;

use super::secret::{read, shown};
use super::secrets_call::Secrets;

#[derive(Debug, Args)]
#[command(after_help = "\
Each field becomes a variable. Its name is in upper case, with \"_\" for all characters but letters
and digits: the field \"api-key\" is API_KEY. The command gets the signals that this program gets,
and its exit code is passed on.

Examples:
  aspen secret run --secrets app/db -- ./server
  aspen secret run --secrets app/db --secrets app/mail --prefix APP_ -- env")]
pub(crate) struct RunArguments {
    /// The secret's path; can be repeated.
    #[arg(long = "secrets", value_name = "PATH", required = true)]
    paths: Vec<String>,
    /// Put this before each name.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// The mount: an engine "kv" of version 2.
    #[arg(long, default_value = "secret")]
    mount: String,
    /// The command.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

pub(super) async fn run(session: &Session, arguments: RunArguments) -> Result<Outcome, Failure> {
    let secrets = Secrets::of(session)?;
    let variables =
        variables(&secrets, &arguments.mount, &arguments.paths, &arguments.prefix, None).await?;
    // The command may run for months, and needs no connection.
    session.client()?.shutdown().await;
    let Some((program, rest)) = arguments.command.split_first() else {
        return Err(Failure::usage("pass a command after --"));
    };
    let mut signals = Signals::listen()?;
    let mut command = Command::new(program);
    command.args(rest).envs(variables);
    let code = Process::spawn(command)?.end(&mut signals).await?;
    Ok(ended_with(code))
}

/// When a version of a secret was written, in Unix milliseconds.
fn written_ms(version: &Value) -> Option<u64> {
    let time = humantime::parse_rfc3339(version["metadata"]["created_time"].as_str()?).ok()?;
    time.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

/// The fields of secrets as environment variables. Fails if a secret was last written before `since_ms`.
pub async fn variables(
    secrets: &Secrets<'_>,
    mount: &str,
    paths: &[String],
    prefix: &str,
    since_ms: Option<u64>,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut variables = BTreeMap::new();
    for path in paths {
        let found = read(secrets, mount, path, None).await?;
        if since_ms.is_some_and(|since_ms| written_ms(&found).unwrap_or(0) < since_ms) {
            return Err(Failure::usage(format!(
                "{path} was stored for a former repository of this name. Store it again with: aspen secret \
                 put {path}"
            )));
        }
        for (field, value) in found["data"].as_object().into_iter().flatten() {
            let (name, value) = variable(prefix, field, value)
                .map_err(|why| Failure::usage(format!("the field {field:?} of {path} {why}")))?;
            if variables.insert(name.clone(), value).is_some() {
                return Err(Failure::usage(format!("two fields become the variable {name}")));
            }
        }
    }
    Ok(variables)
}

/// Whether a variable has programs load or run something. Who writes a secret is not to decide that.
fn is_risky(name: &str) -> bool {
    const RISKY: [&str; 9] = [
        "PATH",
        "IFS",
        "ENV",
        "BASH_ENV",
        "NODE_OPTIONS",
        "PYTHONPATH",
        "PERL5OPT",
        "RUBYOPT",
        "JAVA_TOOL_OPTIONS",
    ];
    name.starts_with("LD_") || name.starts_with("DYLD_") || RISKY.contains(&name)
}

/// The variable for a field.
fn variable(prefix: &str, field: &str, value: &Value) -> Result<(String, String), &'static str> {
    let letter = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    let name = format!("{prefix}{}", field.chars().map(letter).collect::<String>());
    if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
        return Err("is no name of a variable; pass --prefix");
    }
    if is_risky(&name) {
        return Err("would change how programs run; pass --prefix");
    }
    if name.contains(['=', '\0']) {
        return Err("cannot be a variable with this --prefix");
    }
    let value = shown(value);
    if value.contains('\0') {
        Err("has a zero byte, which a variable cannot have")
    } else {
        Ok((name, value))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_of_variables_are_upper_case() {
        let name = |prefix, field| variable(prefix, field, &json!("v")).map(|(name, _)| name);
        assert_eq!(name("", "password").unwrap(), "PASSWORD");
        assert_eq!(name("DB_", "api-key.2").unwrap(), "DB_API_KEY_2");
        assert!(name("", "2fa").is_err() && name("", "").is_err() && name("A=", "b").is_err());
        assert!(name("", "ld-preload").is_err() && name("", "path").is_err());
        assert_eq!(name("DB_", "path").unwrap(), "DB_PATH");
        assert!(variable("", "a", &json!("\0")).is_err());
        assert_eq!(variable("", "a", &json!(5)).unwrap().1, "5");
    }
}
