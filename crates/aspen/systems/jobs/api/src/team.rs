//! The owner of a job.

use core::fmt;

use aspen_api::choice;
use aspen_api::service::Caller;

use crate::JobType;
use crate::limits::MAX_TEAM_BYTES;

choice! {
    /// Whose quota of a limit something uses.
    #[derive(PartialOrd, Ord)]
    pub enum Team {
        /// Administrators, and everybody where no tokens are checked. They may use the whole limit.
        Administrators {} = 0,
        /// A hook. Hooks lose events while they wait, so they share a reserve of their own.
        Hook {
            /// Its name.
            name: String [MAX_TEAM_BYTES],
        } = 1,
        /// The holders of tokens with one name, or the pipelines of one group of repositories.
        Named {
            /// The name.
            name: String [MAX_TEAM_BYTES],
        } = 2,
    }
}

impl Team {
    /// Whether this team may see and change a job or a schedule of `owner`, if its token allows the type.
    pub fn may_use(&self, job_type: &JobType, owner: &Self) -> bool {
        *self == (Self::Administrators {}) || !job_type.is_shared() || self == owner
    }

    /// As which team a caller reads the jobs and schedules of a type.
    pub fn reading(caller: &Caller, job_type: &JobType) -> Self {
        let mut rights = caller.rights.iter().flat_map(|all| all.iter());
        if rights.any(|it| it.oversees(job_type.as_str())) {
            Self::Administrators {}
        } else {
            Self::of(caller)
        }
    }

    /// Whether a caller may see a job or a schedule of this team, if its token allows the type.
    pub fn shows(&self, caller: &Caller, job_type: &JobType) -> bool {
        Self::reading(caller, job_type).may_use(job_type, self)
    }

    /// The team of a caller.
    pub fn of(caller: &Caller) -> Self {
        caller.team.clone().map_or(Self::Administrators {}, |name| Self::Named { name })
    }

    /// The name of its quota of the space for blobs. Administrators and hooks have no such quota.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Named { name } => Some(name),
            Self::Administrators {} | Self::Hook { .. } => None,
        }
    }
}

impl fmt::Display for Team {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Administrators {} => f.write_str("the cluster"),
            Self::Hook { name } => write!(f, "the hook {name}"),
            Self::Named { name } => write!(f, "the team {name}"),
        }
    }
}
