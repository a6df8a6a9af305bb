//! The system calls that a job in the sandbox cannot make.
//!
//! They reach parts of the kernel that namespaces do not separate, or that exploits often use. A list of
//! allowed calls would break builds with each new C library. Programs for another architecture, such as 32-bit
//! x86, are killed: their calls have other numbers.

use std::collections::BTreeMap;
use std::io;

use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};
use serde_json::{Value, json};

const DENIED: [(&str, i64); 24] = [
    ("acct", libc::SYS_acct),
    ("add_key", libc::SYS_add_key),
    ("bpf", libc::SYS_bpf),
    ("delete_module", libc::SYS_delete_module),
    ("finit_module", libc::SYS_finit_module),
    ("fsopen", libc::SYS_fsopen),
    ("init_module", libc::SYS_init_module),
    ("io_uring_enter", libc::SYS_io_uring_enter),
    ("io_uring_register", libc::SYS_io_uring_register),
    ("io_uring_setup", libc::SYS_io_uring_setup),
    ("kexec_load", libc::SYS_kexec_load),
    ("keyctl", libc::SYS_keyctl),
    ("mount", libc::SYS_mount),
    ("move_mount", libc::SYS_move_mount),
    ("open_by_handle_at", libc::SYS_open_by_handle_at),
    ("open_tree", libc::SYS_open_tree),
    ("perf_event_open", libc::SYS_perf_event_open),
    ("pivot_root", libc::SYS_pivot_root),
    ("quotactl", libc::SYS_quotactl),
    ("request_key", libc::SYS_request_key),
    ("setns", libc::SYS_setns),
    ("syslog", libc::SYS_syslog),
    ("umount2", libc::SYS_umount2),
    ("userfaultfd", libc::SYS_userfaultfd),
];
/// The allowed families of sockets. `AF_VSOCK`, for example, reaches the host of a virtual machine from any
/// network namespace.
const FAMILIES: [i32; 4] = [libc::AF_UNIX, libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
/// On x86-64, each call has a second number with this bit.
const X32: i64 = 0x4000_0000;

/// The filter as `bwrap` reads it: an array of `struct sock_filter`.
pub(super) fn filter() -> io::Result<Vec<u8>> {
    let program = program().map_err(|error| io::Error::other(format!("seccomp: {error}")))?;
    let mut bytes = Vec::new();
    for step in program {
        bytes.extend(step.code.to_ne_bytes());
        bytes.extend([step.jt, step.jf]);
        bytes.extend(step.k.to_ne_bytes());
    }
    Ok(bytes)
}

/// The same filter for an OCI runtime. It also denies user namespaces, which `bwrap` does by other means.
pub(super) fn profile() -> Value {
    let deny = |names: &[&str], errno: i32, args: Value| json!({ "names": names, "action": "SCMP_ACT_ERRNO", "errnoRet": errno, "args": args });
    let deny_if = |names: &[&str], mask: u32, bits: i32| {
        let first =
            json!({ "index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": mask, "valueTwo": bits });
        deny(names, libc::EPERM, json!([first]))
    };
    let mut rules = vec![
        deny(&DENIED.map(|(name, _)| name), libc::EPERM, json!([])),
        deny_if(&["clone", "unshare"], libc::CLONE_NEWUSER as u32, libc::CLONE_NEWUSER),
        // A filter cannot read its flags. With this error, programs use `clone`.
        deny(&["clone3"], libc::ENOSYS, json!([])),
    ];
    // Linux has fewer than 64 families.
    let others = (0..64).filter(|family| !FAMILIES.contains(family));
    rules.extend(others.map(|family| deny_if(&["socket", "socketpair"], u32::MAX, family)));
    json!({ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": rules })
}

fn program() -> Result<BpfProgram, BackendError> {
    let is_not =
        |family| SeccompCondition::new(0, SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, family as u64);
    let other_family =
        SeccompRule::new(FAMILIES.into_iter().map(is_not).collect::<Result<_, _>>()?)?;
    let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
        DENIED.map(|(_, call)| (call, Vec::new())).into();
    rules.extend(
        [libc::SYS_socket, libc::SYS_socketpair].map(|call| (call, vec![other_family.clone()])),
    );
    if cfg!(target_arch = "x86_64") {
        let second: Vec<_> = rules.keys().map(|call| (call | X32, Vec::new())).collect();
        rules.extend(second);
    }
    let denied = SeccompAction::Errno(libc::EPERM as u32);
    let arch = std::env::consts::ARCH.try_into()?;
    SeccompFilter::new(rules, SeccompAction::Allow, denied, arch)?.try_into()
}
