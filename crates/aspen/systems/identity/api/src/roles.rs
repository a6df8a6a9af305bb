//! Roles: sets of capabilities that most teams need.

use aspen_api::numbers;
use aspen_auth::Capability;

numbers! {
    /// What a person or a program is there for.
    pub enum UserRole {
        /// Everything.
        Admin = 1 as "admin",
        /// Changes keys, logs, daemons, jobs and repositories; publishes and calls. Runs commands only through
        /// pipelines.
        Developer = 2 as "developer",
        /// Reads keys, logs, channels and repositories.
        Viewer = 3 as "viewer",
    }
}

impl UserRole {
    /// What the role allows. Its policy allows nothing with secrets until an administrator writes it.
    pub fn capabilities(self) -> Vec<Capability> {
        let texts = match self {
            Self::Admin => "admin",
            Self::Developer => {
                "full: log-full: daemon: job: repo-write: doc-admin: nix-read: volume-write: pipelines \
                 publish: subscribe: consume: serve: call: policy:developer"
            }
            Self::Viewer => {
                "read: log-read: repo-read: doc-read: nix-read: volume-read: subscribe: policy:viewer"
            }
        };
        texts.split(' ').map(|text| text.parse().expect("a test reads each role")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_administrator_runs_commands_or_takes_jobs() {
        for role in UserRole::ALL {
            for right in ["shell", "worker:", "job:wasm", "repo-admin:a/b", "policy:root", "admin"]
            {
                let wanted: Capability = right.parse().expect("a capability");
                let has_it = role.capabilities().iter().any(|own| own.contains(&wanted));
                assert_eq!(has_it, *role == UserRole::Admin, "{role:?} {right}");
            }
        }
    }
}
