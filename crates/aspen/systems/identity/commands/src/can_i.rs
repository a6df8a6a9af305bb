//! The `aspen can-i` command. It finds the capability that a command needs, and checks it as a node would.

use aspen_api::{Key, NamedRight, Over, Role, Scope};
use aspen_auth::rights::Rights;
use aspen_auth::{Capability, Grant};
use aspen_command::rights::grant_of;
use aspen_command::{Failure, Outcome, Session};
use aspen_identity::WhoAmI;
use aspen_secrets::Operation;
use aspen_secrets_commands::secrets_call::Secrets;
use clap::Args;
use serde_json::json;

/// A system, some of its commands, and the capability that they need for their first argument.
const NEEDS: &[(&str, &str, &str)] = &[
    ("kv", "get", "read:"),
    ("kv", "set put", "write:"),
    ("kv", "rm", "delete:"),
    ("secret", "get", "secret-read:"),
    ("secret", "put patch rm", "secret-write:"),
    ("secret", "destroy", "secret-admin:"),
    ("log", "read tail show", "log-read:"),
    ("log", "create append", "log-write:"),
    ("log", "trim rm", "log-full:"),
    ("channel", "pub", "publish:"),
    ("channel", "sub", "subscribe:"),
    ("daemon", "show logs", "daemon-read:"),
    ("daemon", "start stop rm", "daemon:"),
    ("job", "submit", "job:"),
    ("repo", "show clone", "repo-read:"),
    ("repo", "create push", "repo-write:"),
    ("repo", "set rm", "repo-admin:"),
    ("doc", "get show", "doc-read:"),
    ("doc", "create set", "doc-write:"),
    ("doc", "rm", "doc-admin:"),
    ("volume", "get show", "volume-read:"),
    ("volume", "put", "volume-write:"),
    ("volume", "create", "volume-admin:"),
    ("dns", "get", "dns-read:"),
    ("dns", "set rm", "dns-write:"),
    ("user", "create invite set rm ls show", "admin"),
    ("role", "create set rm", "admin"),
    ("token", "create renew revoke ls", "admin"),
];

#[derive(Debug, Args)]
#[command(after_help = "\
The exit code is 0 for yes, and 1 for no. The command itself does not run.

Examples:
  aspen can-i kv set shop/price
  aspen can-i --as alice secret get shop/db
  aspen can-i --as billing worker:mail")]
pub(crate) struct CanI {
    /// Ask about this person or program. Needs the role admin.
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// A command with the thing that it names, and without options; or a capability.
    #[arg(required = true, value_name = "COMMAND")]
    words: Vec<String>,
}

fn needed(words: &[String]) -> Result<Capability, Failure> {
    let parse =
        |text: &str| text.parse::<Capability>().map_err(|error| Failure::usage(error.to_string()));
    let [system, verb, rest @ ..] = words else { return parse(&words.concat()) };
    let of_system = NEEDS.iter().filter(|(own, ..)| own == system);
    let Some((.., start)) =
        of_system.clone().find(|(_, verbs, _)| verbs.split(' ').any(|it| it == verb))
    else {
        let known: String = of_system
            .flat_map(|(_, verbs, _)| verbs.split(' '))
            .map(|it| format!("{it}, "))
            .collect();
        return Err(Failure::usage(format!(
            "cannot tell what \"{system} {verb}\" needs. Ask about {known}a capability such as read:shop/"
        )));
    };
    if !start.ends_with(':') {
        return parse(start);
    }
    let name = rest
        .first()
        .ok_or_else(|| Failure::usage(format!("add a name after \"{system} {verb}\"")))?;
    let is_reserved =
        name.parse::<Key>().is_ok_and(|key| Over::Key(&key).reserved_prefix().is_some());
    let least = match parse(&format!("{start}{name}"))? {
        Capability::Named { right } => {
            NamedRight::least(right.role, right.scope, &right.prefix).map(Capability::from)
        }
        of_keys => Some(of_keys).filter(|_| !is_reserved),
    };
    Ok(least.unwrap_or(Capability::ClusterAdmin {}))
}

/// What is asked, and whether it is about the caller.
struct Question<'s> {
    session: &'s Session,
    wanted: Capability,
    is_own: bool,
}

impl Question<'_> {
    async fn is_allowed(&self, grant: &Grant) -> Result<bool, Failure> {
        let has_policies = grant.policies().next().is_some();
        let secret = match &self.wanted {
            Capability::Named { right } if right.scope == Scope::Secrets && has_policies => right,
            wanted => return Ok(grant.covers(wanted)),
        };
        // Only the secrets system can read its policies.
        let (kind, verb) = match secret.role {
            Role::Read => ("data", "read"),
            Role::Write => ("data", "update"),
            Role::Admin => ("destroy", "update"),
        };
        let mut arguments = json!({ "paths": [format!("secret/{kind}/{}", secret.prefix)] });
        if !self.is_own {
            let counts = |it: &&Capability| {
                matches!(it, Capability::Policy { .. } | Capability::ClusterAdmin {})
                    || it.is_in(&[Scope::Secrets])
            };
            arguments["aspen_capabilities"] =
                grant.capabilities().iter().filter(counts).map(ToString::to_string).collect();
        }
        let path = if self.is_own { "sys/capabilities-self" } else { "sys/capabilities" };
        let answer = Secrets::of(self.session)?.call(Operation::Write, path, arguments).await?;
        Ok(answer["capabilities"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|it| it == verb || it == "root"))
    }

    /// The assigned role or capability that allows it.
    fn source(&self, grant: &Grant) -> String {
        let Rights { assigned, roles, protected } = grant.rights();
        let suffices = |own: &&Capability| {
            let roles =
                roles.iter().filter(|role| own.role_name() == Some(&role.name)).cloned().collect();
            Grant::of(Rights {
                assigned: vec![(*own).clone()],
                roles,
                protected: protected.clone(),
            })
            .covers(&self.wanted)
        };
        match assigned.iter().find(suffices) {
            Some(own) => own
                .role_name()
                .map_or_else(|| format!("the capability {own}"), |role| format!("the role {role}")),
            None if grant.covers(&self.wanted) => "the sum of several rights".to_owned(),
            None => format!("the policy {}", Vec::from_iter(grant.policies()).join(" or ")),
        }
    }

    fn advice(&self, grant: &Grant, name: &str) -> String {
        let wanted = &self.wanted;
        if grant.covers(wanted) {
            return format!(
                "the policy {} denies it",
                Vec::from_iter(grant.policies()).join(" or ")
            );
        }
        let keys = wanted.prefix().map(aspen_api::KeyRange::from);
        let mut protected = grant.rights().protected.prefixes.iter();
        let protected =
            protected.find(|it| keys.as_ref().is_some_and(|keys| keys.reaches(it.as_bytes())));
        let remark =
            protected.map(|it| format!(", and {it} is protected from roles")).unwrap_or_default();
        format!(
            "it needs {wanted}{remark}. An administrator allows it with: aspen user set {name} --grant {wanted}"
        )
    }
}

pub(crate) async fn run(session: &Session, CanI { name, words }: CanI) -> Result<Outcome, Failure> {
    let question = Question { session, wanted: needed(&words)?, is_own: name.is_none() };
    let client = session.client()?;
    let grant = grant_of(client, name.clone()).await?;
    let identity = client.send(WhoAmI {}).await?;
    let name = name.or(identity.holder);
    let is_allowed = question.is_allowed(&grant).await?;
    let (word, reason) = if is_allowed {
        ("yes", format!("{} allows it", question.source(&grant)))
    } else {
        ("no", question.advice(&grant, name.as_deref().unwrap_or("NAME")))
    };
    let json = json!({ "name": name, "is_allowed": is_allowed, "needs": question.wanted.to_string(), "reason": reason });
    let note = identity.ticket.is_none().then(|| super::token::NOT_REQUIRED.to_owned());
    let outcome = Outcome { note, ..Outcome::new(json, format!("{word}: {reason}")) };
    Ok(if is_allowed { outcome } else { outcome.negative() })
}
