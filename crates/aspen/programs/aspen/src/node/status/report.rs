//! Builds the cluster's status report from the result of a poll.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Instant;

use aspen_api::cluster::{ClusterMember, HealthResult, Machine, member_name};
use aspen_api::status::{
    ClusterStatus, Count, Latency, LockHolder, MemberStatus, PluginStatus, QueueStatus,
    ServiceStatus,
};
use aspen_api::{LogTime, MemberId};
use aspen_coordination_server::{Counted, Survey};
use aspen_plugin_api::requests::PluginStatus as Plugin;
use net_health::{Status, Verdict};
use net_node::NodeId;

use super::buckets::Buckets;
use super::sample::{Follower, Sample};

/// Maximum number of members that are listed.
const MAX_LISTED: usize = 100;
/// Maximum number of reasons that are listed.
const MAX_REASONS: usize = 20;

/// What a member has answered.
pub(super) struct MemberReply {
    pub(super) sample: Sample,
    pub(super) health: HealthResult,
}

/// What the asking node knows itself.
pub(super) struct LocalState {
    pub(super) seen_by: MemberId,
    /// The start of the cluster's id; `None` if the node belongs to no cluster.
    pub(super) cluster: Option<String>,
    pub(super) leader: Option<MemberId>,
    pub(super) members: Vec<ClusterMember>,
    pub(super) machines: Vec<Machine>,
    /// The log time.
    pub(super) now_ms: LogTime,
    pub(super) survey: Option<Survey>,
    pub(super) plugins: Vec<Plugin>,
}

/// What earlier looks have found.
#[derive(Default)]
pub(super) struct PollHistory {
    /// Samples to compute rates from.
    pub(super) samples: HashMap<MemberId, Sample>,
    /// Samples since which latencies count; without them, all count.
    pub(super) base: HashMap<MemberId, Sample>,
    /// When members answered last.
    pub(super) heard: HashMap<MemberId, Instant>,
}

/// Everything that a look has found.
pub(super) struct Observation<'a> {
    pub(super) facts: &'a LocalState,
    pub(super) answers: &'a HashMap<MemberId, MemberReply>,
    pub(super) earlier: &'a PollHistory,
}

impl Observation<'_> {
    /// Puts together what was found.
    pub(super) fn report(&self) -> ClusterStatus {
        let Self { facts, answers, earlier } = self;
        let samples = answers
            .iter()
            .filter_map(|(id, answer)| Some((&answer.sample, earlier.samples.get(id)?)));
        let rates = samples.map(|(sample, earlier)| sample.rates_since(earlier));
        let (reads, writes) =
            rates.fold((0.0, 0.0), |all, one| (all.0 + one.reads, all.1 + one.writes));
        let own = answers.get(&facts.seen_by).map(|answer| &answer.sample);
        let members: Vec<_> =
            facts.members.iter().take(MAX_LISTED).map(|member| self.member(member)).collect();
        let survey = facts.survey.as_ref();
        let plugin = |plugin: &Plugin| PluginStatus {
            name: plugin.name.clone(),
            version: plugin.version.clone(),
            state: plugin.state.name().to_owned(),
        };
        ClusterStatus {
            cluster: facts.cluster.clone(),
            health: Status::Unknown.name().to_owned(),
            summary: self.summary(&members),
            reasons: Vec::new(),
            seen_by: facts.seen_by.0,
            leader: facts.leader.map(|leader| leader.0),
            member_count: facts.members.len(),
            members,
            reads_per_second: rounded(reads),
            writes_per_second: rounded(writes),
            latencies: self.latencies(),
            keys: own.map_or(0, |sample| sample.keys),
            data_bytes: own.and_then(|sample| sample.data_bytes),
            leases: own.map_or(0, |sample| sample.leases),
            watches: answers.values().map(|answer| answer.sample.watches).sum(),
            locks: survey.map(|survey| count(survey.locks)),
            queue_count: survey.map(|survey| count(survey.queues)),
            service_count: survey.map(|survey| count(survey.services)),
            are_names_hidden: false,
            lock_holders: survey.map(|survey| holders(survey, facts.now_ms)).unwrap_or_default(),
            queues: survey.map(queues).unwrap_or_default(),
            services: survey.map(services).unwrap_or_default(),
            plugins: facts.plugins.iter().map(plugin).collect(),
            work: None,
        }
    }

    fn member(&self, member: &ClusterMember) -> MemberStatus {
        let Self { facts, answers, earlier } = self;
        let id = member.node_id;
        let leader = facts.leader;
        let answer = answers.get(&id);
        let sample = answer.map(|answer| &answer.sample);
        let lead = leader.and_then(|leader| answers.get(&leader)).map(|answer| &answer.sample);
        let known = lead.and_then(|lead| lead.followers.get(&id)).copied();
        let Follower { lag, silence } = known.unwrap_or_default();
        let since = earlier.heard.get(&id).map(|at| at.elapsed().as_secs());
        // The leader talks to all members all the time; this node only while the page is read.
        let silence = silence.map(|seconds| seconds as u64).or(since);
        let lag = lag.or_else(|| Some(lead?.applied?.saturating_sub(sample?.applied?)));
        let rates = sample.zip(earlier.samples.get(&id)).map(|(now, then)| now.rates_since(then));
        MemberStatus {
            node_id: id.0,
            name: self.name(id),
            machine: self.machine(id).map(str::to_owned),
            address: member.addr.addrs.first().map(ToString::to_string).unwrap_or_default(),
            role: match (leader == Some(id), member.is_voter) {
                (true, _) => "leader",
                (false, true) => "follower",
                (false, false) => "learner",
            }
            .to_owned(),
            is_up: sample.is_some(),
            silent_seconds: silence.filter(|_| sample.is_none()),
            version: sample.and_then(|sample| sample.version.clone()),
            uptime_seconds: answer.map(|answer| answer.health.uptime_seconds),
            memory_bytes: sample.and_then(|sample| sample.memory_bytes),
            free_bytes: sample.and_then(|sample| sample.free_bytes),
            requests_per_second: rates.map(|rates| rounded(rates.requests)),
            entries_behind: if leader == Some(id) { Some(0) } else { lag },
            page: sample.and_then(|sample| self.page(member, sample)),
        }
    }

    /// The console of a member. One on loopback is of use only to readers of the same machine.
    fn page(&self, member: &ClusterMember, sample: &Sample) -> Option<String> {
        let page = sample.page.clone()?;
        let ip = |member: &ClusterMember| member.addr.addrs.first().map(SocketAddr::ip);
        let own = self.facts.members.iter().find(|member| member.node_id == self.facts.seen_by);
        let is_here = own.is_some_and(|own| ip(own) == ip(member));
        let address = page.strip_prefix("http://").or_else(|| page.strip_prefix("https://"))?;
        let host: SocketAddr = address.strip_suffix('/')?.parse().ok()?;
        (is_here || !host.ip().is_loopback()).then_some(page)
    }

    fn machine(&self, id: MemberId) -> Option<&str> {
        let machine = self.facts.machines.iter().find(|machine| machine.node_id == id);
        machine.map(|machine| &*machine.name)
    }

    fn name(&self, id: MemberId) -> String {
        member_name(id, &self.facts.machines)
    }

    fn latencies(&self) -> Vec<Latency> {
        let latency = |(at, name): (usize, &&str)| {
            let mut all = Buckets::default();
            for (id, answer) in self.answers {
                let before = self.earlier.base.get(id).map(|sample| &sample.latencies[at]);
                all.merge(&answer.sample.latencies[at].since(before));
            }
            let name = (*name).to_owned();
            Latency { name, p50_ms: all.quantile_ms(0.5), p99_ms: all.quantile_ms(0.99) }
        };
        Sample::LATENCIES.iter().enumerate().map(latency).collect()
    }

    /// One sentence.
    fn summary(&self, members: &[MemberStatus]) -> String {
        let facts = self.facts;
        if facts.cluster.is_none() {
            return format!("{} belongs to no cluster yet", self.name(facts.seen_by));
        }
        let up = members.iter().filter(|member| member.is_up).count();
        let all = members.len();
        let are = if up == 1 { "is" } else { "are" };
        let nodes = if all == 1 { "node" } else { "nodes" };
        match facts.leader.map(|leader| self.name(leader)) {
            Some(leader) if all == 1 => format!("The only node, {leader}, is up"),
            Some(leader) => format!("{up} of {all} {nodes} {are} up, {leader} leads"),
            None => format!("{up} of {all} {nodes} {are} up, but none leads"),
        }
    }
}

/// The end of the summary of a cluster with agents.
pub(super) fn of_agents(agents: &[NodeId], verdict: &Verdict) -> String {
    let up = verdict.nodes.iter().filter(|it| it.is_up && agents.contains(&NodeId(it.node)));
    match agents.len() {
        0 => String::new(),
        all => format!("; agents that are up: {} of {all}", up.count()),
    }
}

/// The same with the verdict.
pub(super) fn with_verdict(status: ClusterStatus, verdict: &Verdict) -> ClusterStatus {
    let reasons = verdict.folded().lines().into_iter().take(MAX_REASONS).collect();
    ClusterStatus { health: verdict.status.name().to_owned(), reasons, ..status }
}

/// The same for callers that may not see the names of locks, queues, services and plugins.
pub(super) fn without_names(status: ClusterStatus) -> ClusterStatus {
    ClusterStatus {
        are_names_hidden: true,
        lock_holders: Vec::new(),
        queues: Vec::new(),
        services: Vec::new(),
        plugins: Vec::new(),
        work: None,
        ..status
    }
}

fn rounded(rate: f64) -> f64 {
    (rate * 10.0).round() / 10.0
}

fn count(Counted { count, has_more }: Counted) -> Count {
    Count { count, has_more }
}

fn holders(survey: &Survey, now_ms: LogTime) -> Vec<LockHolder> {
    let holder = |(name, held): &(aspen_api::Key, aspen_coordination::lock::Held)| LockHolder {
        name: name.to_string(),
        holder: held.holder.clone(),
        note: held.note.clone(),
        ends_in_ms: held.deadline_ms.ms_since(now_ms),
    };
    survey.first_locks.iter().map(holder).collect()
}

fn queues(survey: &Survey) -> Vec<QueueStatus> {
    let queue = |queue: &aspen_coordination_server::SurveyedQueue| QueueStatus {
        name: queue.name.to_string(),
        ready: queue.status.ready,
        delayed: queue.status.delayed,
        in_flight: queue.status.in_flight,
        dead: queue.status.dead,
        has_more: queue.has_more,
    };
    survey.first_queues.iter().map(queue).collect()
}

fn services(survey: &Survey) -> Vec<ServiceStatus> {
    let service = |service: &aspen_coordination_server::SurveyedService| ServiceStatus {
        name: service.name.to_string(),
        instances: service.instances.count,
        has_more: service.instances.has_more,
    };
    survey.first_services.iter().map(service).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use aspen_api::cluster::{HealthReason, HealthStatus};
    use net_types::{EntityId, PeerAddr};

    use super::*;

    fn member(id: u64) -> ClusterMember {
        let addr = format!("10.0.0.{id}:7000").parse().unwrap();
        ClusterMember {
            node_id: MemberId(id),
            addr: PeerAddr::direct(EntityId([id as u8; 32]), addr),
            is_voter: id < 4,
            is_learner: id >= 4,
            is_leader: false,
            top_level: None,
            is_disk_full: false,
        }
    }

    fn answer(id: u64, metrics: &str, reason: Option<&str>) -> (MemberId, MemberReply) {
        let entity_id = EntityId([id as u8; 32]);
        let reason = reason.map(|text| HealthReason { prevents: None, text: text.to_owned() });
        let health = HealthResult {
            status: if reason.is_some() { HealthStatus::Degraded } else { HealthStatus::Healthy },
            node_id: entity_id.node_id(),
            raft_node_id: MemberId(id),
            entity_id,
            uptime_seconds: 1,
            is_initialized: true,
            membership_node_count: 3,
            reasons: reason.into_iter().collect(),
        };
        (MemberId(id), MemberReply { sample: Sample::read(metrics, Instant::now()), health })
    }

    fn facts(count: u64, leader: Option<u64>) -> LocalState {
        LocalState {
            seen_by: MemberId(1),
            cluster: Some("0badcafe".into()),
            leader: leader.map(MemberId),
            members: (1..=count).map(member).collect(),
            machines: Vec::new(),
            now_ms: LogTime(1_000),
            survey: None,
            plugins: Vec::new(),
        }
    }

    fn report(
        facts: &LocalState,
        answers: impl IntoIterator<Item = (MemberId, MemberReply)>,
    ) -> ClusterStatus {
        let answers = answers.into_iter().collect();
        let earlier = PollHistory::default();
        Observation { facts, answers: &answers, earlier: &earlier }.report()
    }

    #[test]
    fn one_sentence_says_who_is_up_and_who_leads() {
        let well = |id| answer(id, "", None);
        for (facts, up, summary) in [
            (facts(3, Some(2)), 3, "3 of 3 nodes are up, node-2 leads"),
            (facts(3, Some(1)), 2, "2 of 3 nodes are up, node-1 leads"),
            (facts(3, None), 1, "1 of 3 nodes is up, but none leads"),
            (facts(1, Some(1)), 1, "The only node, node-1, is up"),
            (LocalState { cluster: None, ..facts(1, None) }, 1, "node-1 belongs to no cluster yet"),
        ] {
            assert_eq!(report(&facts, (1..=up).map(well)).summary, summary);
        }
    }

    #[test]
    fn the_leader_tells_how_far_members_are_behind_and_how_long_they_are_silent() {
        let lead = "aspen_raft_applied_index 100\naspen_raft_follower_lag_entries{node=\"3\"} 40\n\
                    aspen_raft_follower_silence_seconds{node=\"3\"} 75.5";
        let answers = [answer(1, lead, None), answer(2, "aspen_raft_applied_index 98", None)];
        let report = report(&facts(4, Some(1)), answers);
        let rows =
            report.members.iter().map(|m| (&*m.role, m.is_up, m.entries_behind, m.silent_seconds));
        let expected = [
            ("leader", true, Some(0), None),
            ("follower", true, Some(2), None),
            ("follower", false, Some(40), Some(75)),
            ("learner", false, None, None),
        ];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn rates_are_those_of_all_members_since_the_last_look() {
        let counted = |reads: u64| format!("aspen_kv_reads_total {reads}\naspen_kv_writes_total 5");
        let answers = HashMap::from([1, 2].map(|id| answer(id, &counted(50), None)));
        let before = |id| {
            let at = answers[&MemberId(id)].sample.at - Duration::from_secs(10);
            (MemberId(id), Sample::read(&counted(0), at))
        };
        let earlier = HashMap::from([1, 2].map(before));
        let earlier = PollHistory { samples: earlier, ..PollHistory::default() };
        let report =
            Observation { facts: &facts(2, Some(1)), answers: &answers, earlier: &earlier }
                .report();
        assert_eq!((report.reads_per_second, report.writes_per_second), (10.0, 0.0));
    }

    #[test]
    fn latencies_are_those_of_all_members_since_the_base() {
        let times = |quick: u64, all: u64| {
            format!(
                "aspen_request_seconds_bucket{{kind=\"read\",le=\"0.001\"}} {quick}\n\
                 aspen_request_seconds_bucket{{kind=\"read\",le=\"0.01\"}} {all}\n\
                 aspen_request_seconds_bucket{{kind=\"read\",le=\"+Inf\"}} {all}"
            )
        };
        let answers = HashMap::from([1, 2].map(|id| answer(id, &times(100, 110), None)));
        let read = |base| {
            let earlier = PollHistory { base, ..PollHistory::default() };
            let facts = facts(2, Some(1));
            let report =
                Observation { facts: &facts, answers: &answers, earlier: &earlier }.report();
            (report.latencies[0].p50_ms, report.latencies[1].p50_ms)
        };
        assert_eq!(read(HashMap::new()), (Some(0.55), None));
        let before = Sample::read(&times(100, 100), Instant::now());
        let base = [1, 2].map(|id| (MemberId(id), before.clone()));
        assert_eq!(read(base.into()), (Some(5.5), None), "only the slow ones are new");
    }

    #[test]
    fn pages_on_loopback_are_linked_for_members_of_one_machine_alone() {
        let page = |host: &str| format!("aspen_node_info{{page=\"http://{host}:7080/\"}} 1");
        let [local, open] = ["127.0.0.1", "10.0.0.2"].map(page);
        let hostile = "aspen_node_info{page=\"javascript://10.0.0.4:1/\"} 1";
        let answers = [(1, &*local), (2, &*open), (3, &*local), (4, hostile)]
            .map(|(id, info)| answer(id, info, None));
        let report = report(&facts(4, Some(1)), answers);
        let pages: Vec<_> = report.members.iter().map(|member| member.page.as_deref()).collect();
        let [own, open] = ["http://127.0.0.1:7080/", "http://10.0.0.2:7080/"];
        assert_eq!(pages, [Some(own), Some(open), None, None]);
    }
}
