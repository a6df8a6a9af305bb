//! Messages of the etcd services `Cluster`, `Maintenance`, `Auth` and `Health`.

use super::ResponseHeader;

enumeration! {
    /// The kind of a member's alarm.
    AlarmType {
        None "NONE" = 0,
        NoSpace "NOSPACE" = 1,
        Corrupt "CORRUPT" = 2,
    }
}

enumeration! {
    /// What to do with alarms.
    AlarmAction {
        Get "GET" = 0,
        Activate "ACTIVATE" = 1,
        Deactivate "DEACTIVATE" = 2,
    }
}

enumeration! {
    /// Whether a server takes requests.
    ServingStatus {
        Unknown "UNKNOWN" = 0,
        Serving "SERVING" = 1,
        NotServing "NOT_SERVING" = 2,
    }
}

messages! {
    /// A member of the cluster.
    Member {
        id: uint64 = 1 as "ID";
        name: string = 2;
        peer_urls: strings = 3 as "peerURLs";
        client_urls: strings = 4 as "clientURLs";
        is_learner: bool = 5 as "isLearner";
    }

    /// The members.
    MemberListResponse {
        header: one<ResponseHeader> = 1;
        members: many<Member> = 2;
    }

    /// Lists, raises or clears alarms.
    AlarmRequest {
        action: number_of("AlarmAction") = 1;
        member_id: uint64 = 2 as "memberID";
        alarm: number_of("AlarmType") = 3;
    }

    /// An alarm of a member.
    AlarmMember {
        member_id: uint64 = 1 as "memberID";
        alarm: number_of("AlarmType") = 2;
    }

    /// The alarms.
    AlarmResponse {
        header: one<ResponseHeader> = 1;
        alarms: many<AlarmMember> = 2;
    }

    /// The state of the member that answers.
    StatusResponse {
        header: one<ResponseHeader> = 1;
        version: string = 2;
        db_size: int64 = 3 as "dbSize";
        leader: uint64 = 4;
        raft_index: uint64 = 5 as "raftIndex";
        raft_term: uint64 = 6 as "raftTerm";
        raft_applied_index: uint64 = 7 as "raftAppliedIndex";
        errors: strings = 8;
        db_size_in_use: int64 = 9 as "dbSizeInUse";
        is_learner: bool = 10 as "isLearner";
    }

    /// Asks for the hash of all keys.
    HashKvRequest {
        revision: int64 = 1;
    }

    /// The hash of all keys.
    HashKvResponse {
        header: one<ResponseHeader> = 1;
        hash: uint32 = 2;
        compact_revision: int64 = 3;
        hash_revision: int64 = 4;
    }

    /// The hash of the state.
    HashResponse {
        header: one<ResponseHeader> = 1;
        hash: uint32 = 2;
    }

    /// Lets another member lead.
    MoveLeaderRequest {
        target_id: uint64 = 1 as "targetID";
    }

    /// Exchanges a password for a token.
    AuthenticateRequest {
        name: string = 1;
        password: string = 2;
    }

    /// The answer to [`AuthenticateRequest`].
    AuthenticateResponse {
        header: one<ResponseHeader> = 1;
        token: string = 2;
    }

    /// Whether tokens are checked.
    AuthStatusResponse {
        header: one<ResponseHeader> = 1;
        enabled: bool = 2;
        auth_revision: uint64 = 3 as "authRevision";
    }

    /// Whether the server takes requests.
    HealthCheckResponse {
        status: number_of("ServingStatus") = 1;
    }
}
