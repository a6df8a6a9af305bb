//! Requests about agents: machines that hold files and logs and run daemons, but have no copy of the store.
//!
//! An agent answers none of these requests. Clients send them to a server, so no token reaches an agent.

use net_types::{EntityId, PeerAddr};

use crate::cluster::{
    ClusterMember, ClusterStateResult, Done, MAX_VERSION_BYTES, Machine, MembersResult,
    MetricsResult,
};
use crate::limits::{MAX_AGENTS, MAX_MACHINE_NAME_BYTES};
use crate::{Kind, Level, MemberId, Needs, family, record, request};

record! {
    /// An agent of a cluster.
    pub struct Agent {
        /// Its number, which no server has.
        pub node_id: MemberId,
        /// Its identity, and its addresses at its last start.
        pub addr: PeerAddr,
        /// What its machine is called; empty until the agent has said it.
        pub machine: String [MAX_MACHINE_NAME_BYTES],
        /// When it has joined, in Unix milliseconds.
        pub added_ms: u64,
        /// Its program at its last start; absent until the agent has said it.
        pub build: Option<Build>,
    }

    /// The program that an agent runs.
    pub struct Build {
        /// Such as `0.1.0`.
        pub version: String [MAX_VERSION_BYTES],
        /// The highest feature level that it understands.
        pub top_level: Level,
    }

    /// The answer to [`ListAgents`].
    pub struct AgentList {
        /// The agents, by number.
        pub agents: Vec<Agent> [MAX_AGENTS],
    }
}

request! {
    /// Lists the agents that a server knows. It needs no quorum.
    pub struct ListAgents {}
    number: family::AGENT, 0;
    reply: AgentList;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Removes an agent, and returns the servers. `HANDING_OVER` while the agent hands over its data: repeat
    /// the request. `NOT_FOUND` if there is no such agent.
    pub struct RemoveAgent {
        /// The agent.
        pub node_id: MemberId,
        /// Whether it leaves at once, although data may be lost.
        pub accepts_loss: bool,
    }
    number: family::AGENT, 1;
    reply: ClusterStateResult;
    kind: |_| Kind::Membership;
    needs: |_| Needs::Admin("change the cluster");

    /// Lets the caller operate the daemons and logs of an agent for two minutes, such as to drain it.
    pub struct OpenAgent {
        /// The agent's identity.
        pub key: EntityId,
    }
    number: family::AGENT, 2;
    reply: Done;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("operate an agent");

    /// Asks for the metrics of an agent, as Prometheus text.
    pub struct GetAgentMetrics {
        /// The agent's identity.
        pub key: EntityId,
    }
    number: family::AGENT, 3;
    reply: MetricsResult;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;
}

impl Agent {
    /// The agent as a member that neither votes nor receives the log.
    pub fn member(&self) -> ClusterMember {
        ClusterMember {
            node_id: self.node_id,
            addr: self.addr.clone(),
            is_voter: false,
            is_learner: false,
            is_leader: false,
            top_level: self.build.as_ref().map(|build| build.top_level),
            is_disk_full: false,
        }
    }

    /// Its machine, if the name is known.
    pub fn machine(&self) -> Option<Machine> {
        let name = Some(self.machine.clone()).filter(|name| !name.is_empty())?;
        Some(Machine { node_id: self.node_id, name })
    }
}

impl ClusterMember {
    /// Whether it is an agent, and not a server.
    pub fn is_agent(&self) -> bool {
        !self.is_voter && !self.is_learner
    }
}

impl MembersResult {
    /// The same list of servers, with agents behind them.
    #[must_use]
    pub fn with_agents(mut self, agents: &[Agent]) -> Self {
        self.state.nodes.extend(agents.iter().map(Agent::member));
        self.machines.extend(agents.iter().filter_map(Agent::machine));
        self
    }
}
