//! Messages of the etcd service `Lease`.

use super::ResponseHeader;

messages! {
    /// Grants a lease.
    LeaseGrantRequest {
        ttl: int64 = 1 as "TTL";
        id: int64 = 2 as "ID";
    }

    /// The answer to [`LeaseGrantRequest`].
    LeaseGrantResponse {
        header: one<ResponseHeader> = 1;
        id: int64 = 2 as "ID";
        ttl: int64 = 3 as "TTL";
        error: string = 4;
    }

    /// Names a lease, to revoke it or to keep it alive.
    LeaseRequest {
        id: int64 = 1 as "ID";
    }

    /// The answer to a keepalive. A `ttl` of 0 means that the lease has ended.
    LeaseKeepAliveResponse {
        header: one<ResponseHeader> = 1;
        id: int64 = 2 as "ID";
        ttl: int64 = 3 as "TTL";
    }

    /// Asks how long a lease lives.
    LeaseTimeToLiveRequest {
        id: int64 = 1 as "ID";
        keys: bool = 2;
    }

    /// The answer to [`LeaseTimeToLiveRequest`]. A `ttl` of -1 means that the lease has ended.
    LeaseTimeToLiveResponse {
        header: one<ResponseHeader> = 1;
        id: int64 = 2 as "ID";
        ttl: int64 = 3 as "TTL";
        granted_ttl: int64 = 4 as "grantedTTL";
        keys: byte_strings = 5;
    }

    /// A lease of a list.
    LeaseStatus {
        id: int64 = 1 as "ID";
    }

    /// All leases.
    LeaseLeasesResponse {
        header: one<ResponseHeader> = 1;
        leases: many<LeaseStatus> = 2;
    }
}
