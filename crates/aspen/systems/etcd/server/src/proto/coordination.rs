//! Messages of the etcd services `Lock` and `Election`.

use super::{KeyValue, ResponseHeader};

messages! {
    /// Acquires a lock.
    LockRequest {
        name: bytes = 1;
        lease: int64 = 2;
    }

    /// The answer to [`LockRequest`].
    LockResponse {
        header: one<ResponseHeader> = 1;
        key: bytes = 2;
    }

    /// Releases a lock.
    UnlockRequest {
        key: bytes = 1;
    }

    /// Waits until the caller is the leader.
    CampaignRequest {
        name: bytes = 1;
        lease: int64 = 2;
        value: bytes = 3;
    }

    /// Proves that its holder leads.
    LeaderKey {
        name: bytes = 1;
        key: bytes = 2;
        rev: int64 = 3;
        lease: int64 = 4;
    }

    /// The answer to [`CampaignRequest`].
    CampaignResponse {
        header: one<ResponseHeader> = 1;
        leader: one<LeaderKey> = 2;
    }

    /// Changes the value of a leader.
    ProclaimRequest {
        leader: one<LeaderKey> = 1;
        value: bytes = 2;
    }

    /// Asks for the leader, once or as a stream.
    LeaderRequest {
        name: bytes = 1;
    }

    /// The leader.
    LeaderResponse {
        header: one<ResponseHeader> = 1;
        kv: one<KeyValue> = 2;
    }

    /// Ends a leadership.
    ResignRequest {
        leader: one<LeaderKey> = 1;
    }
}
