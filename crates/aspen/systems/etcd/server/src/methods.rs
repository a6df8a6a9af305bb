//! The table of all etcd methods and their handlers.

use crate::routes::Routes;
use crate::{admin, coordination, kv, lease, watch};

/// Calls that need no token, by all of their paths.
pub(crate) const OPEN: [&str; 5] = [
    "/etcdserverpb.Auth/Authenticate",
    "auth/authenticate",
    "/etcdserverpb.Auth/AuthStatus",
    "auth/status",
    "/grpc.health.v1.Health/Check",
];

/// Every call that the server knows.
pub(crate) fn routes() -> Routes {
    let routes = Routes::default()
        .on_unbuffered("/etcdserverpb.KV/Range", &["kv/range"], kv::answer_range)
        .on("/etcdserverpb.KV/Put", &["kv/put"], kv::put)
        .on("/etcdserverpb.KV/DeleteRange", &["kv/deleterange"], kv::delete_range)
        .on_checked("/etcdserverpb.KV/Txn", &["kv/txn"], kv::count, kv::txn)
        .on("/etcdserverpb.KV/Compact", &["kv/compaction"], kv::compact)
        .on_stream("/etcdserverpb.Watch/Watch", &["watch"], watch::watch)
        .on("/etcdserverpb.Lease/LeaseGrant", &["lease/grant"], lease::grant)
        .on("/etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], lease::revoke)
        .on_stream("/etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], lease::keep_alive)
        .on(
            "/etcdserverpb.Lease/LeaseTimeToLive",
            &["lease/timetolive", "kv/lease/timetolive"],
            lease::time_to_live,
        )
        .on("/etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], lease::leases)
        .on("/v3lockpb.Lock/Lock", &["lock/lock"], coordination::lock)
        .on("/v3lockpb.Lock/Unlock", &["lock/unlock"], coordination::unlock)
        .on("/v3electionpb.Election/Campaign", &["election/campaign"], coordination::campaign)
        .on("/v3electionpb.Election/Proclaim", &["election/proclaim"], coordination::proclaim)
        .on("/v3electionpb.Election/Leader", &["election/leader"], coordination::leader)
        .on_stream("/v3electionpb.Election/Observe", &["election/observe"], coordination::observe)
        .on("/v3electionpb.Election/Resign", &["election/resign"], coordination::resign);
    elsewhere(administration(routes))
}

fn administration(routes: Routes) -> Routes {
    routes
        .on("/etcdserverpb.Cluster/MemberList", &["cluster/member/list"], admin::member_list)
        .on("/etcdserverpb.Maintenance/Status", &["maintenance/status"], admin::status)
        .on("/etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], admin::alarm)
        .on("/etcdserverpb.Maintenance/Hash", &["maintenance/hash"], admin::hash)
        .on("/etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], admin::hash_kv)
        .on("/etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"], admin::defragment)
        .on(
            "/etcdserverpb.Maintenance/MoveLeader",
            &["maintenance/transfer-leadership"],
            admin::move_leader,
        )
        .on("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], admin::authenticate)
        .on("/etcdserverpb.Auth/AuthStatus", &["auth/status"], admin::auth_status)
        .on("/grpc.health.v1.Health/Check", &[], admin::check_health)
}

/// Calls that `aspen` replaces.
fn elsewhere(routes: Routes) -> Routes {
    routes
        .elsewhere(
            "aspen cluster",
            &[
                ("/etcdserverpb.Cluster/MemberAdd", "cluster/member/add"),
                ("/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove"),
                ("/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update"),
                ("/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote"),
                ("/etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade"),
            ],
        )
        .elsewhere(
            "aspen backup create",
            &[("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot")],
        )
        .elsewhere(
            "aspen token",
            &[
                ("/etcdserverpb.Auth/AuthEnable", "auth/enable"),
                ("/etcdserverpb.Auth/AuthDisable", "auth/disable"),
                ("/etcdserverpb.Auth/UserAdd", "auth/user/add"),
                ("/etcdserverpb.Auth/UserGet", "auth/user/get"),
                ("/etcdserverpb.Auth/UserList", "auth/user/list"),
                ("/etcdserverpb.Auth/UserDelete", "auth/user/delete"),
                ("/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw"),
                ("/etcdserverpb.Auth/UserGrantRole", "auth/user/grant"),
                ("/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke"),
                ("/etcdserverpb.Auth/RoleAdd", "auth/role/add"),
                ("/etcdserverpb.Auth/RoleGet", "auth/role/get"),
                ("/etcdserverpb.Auth/RoleList", "auth/role/list"),
                ("/etcdserverpb.Auth/RoleDelete", "auth/role/delete"),
                ("/etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant"),
                ("/etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke"),
            ],
        )
}
