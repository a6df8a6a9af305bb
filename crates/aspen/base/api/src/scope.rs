//! Rights over named resources, such as logs, jobs and repositories. A right is a scope, a role and a name
//! prefix.
//!
//! A new system adds one line to [`Scope`], and the compiler asks for a second one with its rules. With the
//! usual rules, tokens can have `NAME-read:PREFIX`, `NAME-write:PREFIX` and `NAME-admin:PREFIX`. Its requests
//! declare [`Needs::role`](crate::Needs::role).
//!
//! Invariant: a right allows everything that the rights allow which it [includes](NamedRight::includes).

use core::fmt;

use crate::limits::MAX_SCOPE_PREFIX_BYTES;
use crate::{numbers, record};

/// The type of jobs that run a command. See [`runs_commands`].
pub const SHELL_JOBS: &str = "shell";
/// The type of jobs that nodes run themselves. It needs the capability `job:wasm`, and no shorter prefix covers
/// it: modules use the processors and the memory of nodes.
pub const WASM_JOBS: &str = "wasm";
/// The start of the types of jobs that deliver the events of hooks. They need an administrator, since they
/// carry values of any key and are signed.
pub const HOOK_JOBS: &str = "hook:";

/// Whether the jobs of a type run commands: `shell`, and `shell:POOL`. They need rights of their own.
pub fn runs_commands(job_type: &str) -> bool {
    job_type.strip_prefix(SHELL_JOBS).is_some_and(|pool| pool.is_empty() || pool.starts_with(':'))
}

numbers! {
    /// A kind of named things. Rights over keys, and rights in other scopes, do not count for them.
    pub enum Scope {
        /// Logs. The role `write` does not include `read`, so that a producer need not see other events.
        Logs = 1 as "log",
        /// Daemons.
        Daemons = 2 as "daemon",
        /// Types of jobs, to submit, read and change their jobs.
        Jobs = 3 as "job",
        /// Types of jobs, to take and finish their jobs.
        Workers = 4 as "worker",
        /// Jobs that run commands. Requests name them in the scope `Jobs`. It includes `Pipelines`.
        Commands = 5 as "shell",
        /// The commands of pipelines, in the repositories that the holder may write.
        Pipelines = 6 as "pipelines",
        /// Repositories. A prefix is a whole name, or ends with `/`: `team/app` does not cover `team/app2`.
        Repos = 7 as "repo",
        /// Channels, to publish on them.
        Publish = 8 as "publish",
        /// Channels, to subscribe to them.
        Subscribe = 9 as "subscribe",
        /// Methods of programs, such as `greeter.hello`, to answer their calls. Also resources, to reserve
        /// them.
        Serve = 10 as "serve",
        /// Methods of programs, to call them.
        Call = 11 as "call",
        /// Channels, to subscribe to them, also in a queue group.
        Consume = 12 as "consume",
        /// Documents. A prefix is a whole name, or ends with `/`.
        Documents = 13 as "doc",
        /// Binary caches for Nix. A prefix is a whole name, or empty for all caches.
        NixCaches = 14 as "nix",
        /// Volumes. A prefix is a whole name, or ends with `/`.
        Volumes = 15 as "volume",
        /// DNS records. The prefix is a domain, and covers the names below it. Zones need the role `admin`.
        Dns = 16 as "dns",
        /// Secrets in the mount `secret`. Destroying their versions needs the role `admin`.
        Secrets = 17 as "secret",
        /// S3 buckets. A prefix is a whole name, or empty for all. Creating one needs the role `admin`.
        Buckets = 18 as "bucket",
    }

    /// What a caller may do with a named thing. Each role includes the roles before it.
    pub enum Role {
        /// Reads it. In a repository: clones, and reads issues, patches and pipelines.
        Read = 0 as "read",
        /// Changes it. In a repository: pushes, writes issues and patches, approves and merges.
        Write = 1 as "write",
        /// Also removes it. In a repository: creates and removes it, and changes its settings.
        Admin = 2 as "admin",
    }
}

record! {
    /// A role for the names of a scope that start with a prefix.
    pub struct NamedRight {
        /// The kind of things.
        pub scope: Scope,
        /// What the holder may do with them.
        pub role: Role,
        /// The start of their names; empty for all.
        pub prefix: String [MAX_SCOPE_PREFIX_BYTES],
    }
}

/// Which names a prefix covers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Names {
    /// The scope has no names: a right covers all of it.
    None,
    /// All names that start with the prefix.
    Prefixed,
    /// The name that equals the prefix, or all names below a prefix that is empty or ends with `/`.
    Paths,
    /// The domain that equals the prefix, and its subdomains.
    Domains,
    /// Like `Prefixed`, without the types of jobs that need other rights.
    JobTypes,
    /// Like `JobTypes`, and pools of workers that run commands.
    WorkerTypes,
}

/// The roles that capabilities can name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Roles {
    /// Only `admin`, and its text names no role.
    One,
    /// Like `One`, and also `read`.
    ReadOrAll,
    /// Each role includes the roles before it.
    Nested,
    /// `write` does not include `read`, and `admin` is written `full`.
    Separate,
}

/// How the rights of a scope work.
#[derive(Clone, Copy)]
struct Rules {
    names: Names,
    roles: Roles,
    /// Whether names are in lower case, and may be typed in either.
    is_lower_case: bool,
    /// See [`Scope::obeys_any_token`].
    obeys_any_token: bool,
}

impl Rules {
    const USUAL: Self = Self {
        names: Names::Prefixed,
        roles: Roles::Nested,
        is_lower_case: false,
        obeys_any_token: false,
    };
    const ONE_ROLE: Self = Self { roles: Roles::One, ..Self::USUAL };
}

impl Scope {
    /// All rules that differ between scopes. No arm may match several scopes by `_`.
    fn rules(self) -> Rules {
        match self {
            Self::Logs => Rules { roles: Roles::Separate, is_lower_case: true, ..Rules::USUAL },
            Self::Daemons => Rules { roles: Roles::ReadOrAll, is_lower_case: true, ..Rules::USUAL },
            Self::Dns => Rules { names: Names::Domains, is_lower_case: true, ..Rules::USUAL },
            Self::Publish | Self::Subscribe | Self::Consume | Self::Serve | Self::Call => {
                Rules { is_lower_case: true, ..Rules::ONE_ROLE }
            }
            Self::Secrets => Rules::USUAL,
            Self::Documents => Rules { names: Names::Paths, ..Rules::USUAL },
            Self::NixCaches | Self::Volumes | Self::Buckets => {
                Rules { names: Names::Paths, is_lower_case: true, ..Rules::USUAL }
            }
            Self::Jobs => Rules { names: Names::JobTypes, roles: Roles::ReadOrAll, ..Rules::USUAL },
            Self::Workers => Rules { names: Names::WorkerTypes, ..Rules::ONE_ROLE },
            Self::Commands => Rules { names: Names::None, ..Rules::ONE_ROLE },
            Self::Pipelines => {
                Rules { names: Names::None, obeys_any_token: true, ..Rules::ONE_ROLE }
            }
            Self::Repos => Rules {
                names: Names::Paths,
                is_lower_case: true,
                obeys_any_token: true,
                ..Rules::USUAL
            },
        }
    }

    /// Whether a token that a caller shows limits it even on a node that checks no tokens. There, the tokens of
    /// the forge still say who a person is.
    pub fn obeys_any_token(self) -> bool {
        self.rules().obeys_any_token
    }

    fn has_role(self, role: Role) -> bool {
        match self.rules().roles {
            Roles::One => role == Role::Admin,
            Roles::ReadOrAll => role != Role::Write,
            Roles::Nested | Roles::Separate => true,
        }
    }

    fn has_names(self) -> bool {
        self.rules().names != Names::None
    }

    fn covers(self, prefix: &str, name: &str) -> bool {
        let is_open = || !name.starts_with(HOOK_JOBS) && (name != WASM_JOBS || prefix == name);
        let names = self.rules().names;
        (names == Names::Domains || name.starts_with(prefix))
            && match names {
                Names::Domains => name.strip_suffix(prefix).is_some_and(|labels| {
                    prefix.is_empty() || labels.is_empty() || labels.ends_with('.')
                }),
                Names::None | Names::Prefixed => true,
                Names::Paths => prefix == name || prefix.is_empty() || prefix.ends_with('/'),
                Names::JobTypes => is_open() && !runs_commands(name),
                // The pool `team` is not `team-b`, and `t` is not `trusted`.
                Names::WorkerTypes if runs_commands(name) => {
                    let is_group = !prefix.ends_with(char::is_alphanumeric) || prefix == SHELL_JOBS;
                    runs_commands(prefix) && (is_group || prefix == name)
                }
                Names::WorkerTypes => is_open() && !runs_commands(prefix),
            }
    }

    /// The text of a capability before its prefix, such as `repo-read`.
    fn word(self, role: Role) -> String {
        match self.rules().roles {
            Roles::One | Roles::ReadOrAll if role == Role::Admin => self.name().to_owned(),
            Roles::Separate if role == Role::Admin => format!("{}-full", self.name()),
            Roles::One | Roles::ReadOrAll | Roles::Nested | Roles::Separate => {
                format!("{}-{}", self.name(), role.name())
            }
        }
    }
}

impl NamedRight {
    /// All rights in a scope.
    pub fn whole(scope: Scope) -> Self {
        Self { scope, role: Role::Admin, prefix: String::new() }
    }

    /// The narrowest right that gives a role for a name; `None` if only an administrator has that role.
    pub fn least(role: Role, scope: Scope, name: &str) -> Option<Self> {
        let own = if scope.has_role(role) { role } else { Role::Admin };
        let prefix = if scope.has_names() { name } else { "" }.to_owned();
        let rights = [Self { scope, role: own, prefix }, Self::whole(Scope::Commands)];
        rights.into_iter().find(|right| right.allows(role, scope, name))
    }

    /// Whether this gives a role for a name.
    pub fn allows(&self, role: Role, scope: Scope, name: &str) -> bool {
        let is_in_scope = match (self.scope, scope) {
            (Scope::Commands, Scope::Jobs) => runs_commands(name),
            (Scope::Commands, Scope::Pipelines) => true,
            (own, wanted) => own == wanted,
        };
        let has_role = match scope.rules().roles {
            Roles::Separate => self.role == role || self.role == Role::Admin,
            Roles::One | Roles::ReadOrAll | Roles::Nested => self.role >= role,
        };
        is_in_scope && has_role && (self.scope.covers(&self.prefix, name) || self.oversees(name))
    }

    /// Whether this reads the commands of all teams in one pool, as `job-read:shell` does. No shorter prefix
    /// does that, since commands and their output may have secrets.
    pub fn oversees(&self, job_type: &str) -> bool {
        (self.scope, self.role) == (Scope::Jobs, Role::Read)
            && self.prefix == job_type
            && runs_commands(job_type)
    }

    /// Whether a token with this may hand on `other`.
    pub fn includes(&self, other: &Self) -> bool {
        self.allows(other.role, other.scope, &other.prefix)
            && (self.scope == other.scope || other.scope == Scope::Pipelines)
    }

    /// Whether this is a right for any name of a scope.
    pub fn is_in(&self, scope: Scope) -> bool {
        self.scope == scope || (self.scope, scope) == (Scope::Commands, Scope::Jobs)
    }

    /// Reads the text of a capability, such as `repo-read:team/`, `job:mail.` or `shell`.
    pub fn parse(text: &str) -> Option<Self> {
        let (word, prefix) = text.split_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
        let (scope, role) = Self::kinds().find(|(scope, role)| scope.word(*role) == word)?;
        if prefix.is_some() != scope.has_names() {
            return None;
        }
        let mut prefix = prefix.unwrap_or_default().to_owned();
        if scope.rules().is_lower_case {
            prefix.make_ascii_lowercase();
        }
        if scope.rules().names == Names::Domains && prefix.len() > 1 && prefix.ends_with('.') {
            prefix.pop();
        }
        // NATS writes the prefix `orders.` as `orders.>`.
        let has_subjects = matches!(scope, Scope::Publish | Scope::Subscribe | Scope::Consume);
        if has_subjects && (prefix == ">" || prefix.ends_with(".>")) {
            prefix.pop();
        }
        (prefix.len() <= MAX_SCOPE_PREFIX_BYTES).then_some(Self { scope, role, prefix })
    }

    /// All texts that [`Self::parse`] reads, with the word `PREFIX` in place of a prefix.
    pub fn forms() -> impl Iterator<Item = String> {
        Self::kinds().map(|(scope, role)| Self { scope, role, prefix: "PREFIX".into() }.to_string())
    }

    fn kinds() -> impl Iterator<Item = (Scope, Role)> {
        let all = Scope::ALL.iter().flat_map(|scope| Role::ALL.iter().map(|role| (*scope, *role)));
        all.filter(|(scope, role)| scope.has_role(*role))
    }
}

impl fmt::Display for NamedRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.scope.word(self.role))?;
        if self.scope.has_names() { write!(f, ":{}", self.prefix) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 16] = [
        "",
        "a",
        "a/",
        "a/b",
        "ab",
        "h",
        "hook:",
        "hook:a",
        "s",
        "shell",
        "shell:",
        "shell:a",
        "shell:ab",
        "shellfish",
        "w",
        "wasm",
    ];

    fn rights() -> Vec<NamedRight> {
        let named =
            |(scope, role)| NAMES.map(|prefix| NamedRight { scope, role, prefix: prefix.into() });
        let all = Scope::ALL.iter().flat_map(|scope| Role::ALL.iter().map(|role| (*scope, *role)));
        all.flat_map(named).collect()
    }

    #[test]
    fn a_right_that_is_handed_on_allows_nothing_new() {
        let all = rights();
        let allows = |own: &NamedRight, it: &NamedRight| own.allows(it.role, it.scope, &it.prefix);
        for parent in &all {
            for child in all.iter().filter(|child| parent.includes(child)) {
                let new = all.iter().find(|it| allows(child, it) && !allows(parent, it));
                assert_eq!(new, None, "{parent:?} hands on {child:?}");
            }
        }
    }

    #[test]
    fn each_form_is_read_as_it_is_written() {
        for form in NamedRight::forms().map(|form| form.replace("PREFIX", "a:b/")) {
            assert_eq!(NamedRight::parse(&form).map(|right| right.to_string()), Some(form));
        }
        for text in ["shell:", "job", "job-write:a", "log-admin:", "repo:a", "repo-read"] {
            assert_eq!(NamedRight::parse(text), None, "{text}");
        }
    }
}
