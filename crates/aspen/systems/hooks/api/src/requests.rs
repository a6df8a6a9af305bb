//! The requests about hooks. The leader answers them.
//!
//! Every request needs an administrator. A hook reads and submits with the rights of the node, and it keeps
//! doing so after the token that added it has expired. Others get a URL that triggers one hook
//! ([`CreateHookUrl`]).

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Kind, Needs, SecretText, choice, family, record, request};
use aspen_jobs::JobId;
use bytes::Bytes;

use crate::limits::{
    MAX_HOOK_DATA_BYTES, MAX_HOOK_SCRIPT_BYTES, MAX_HOOK_TEXT_BYTES, MAX_HOOK_URL_ID_BYTES,
    MAX_HOOK_URLS, MAX_HOOKS, MAX_WEBHOOK_HEADER_BYTES, MAX_WEBHOOK_HEADERS,
};
use crate::{EventType, Header, Hook, HookName};

choice! {
    /// The hooks that a trigger starts.
    pub enum Recipients {
        /// One hook, with an event of the type `triggered`.
        Named {
            /// Its name.
            name: HookName,
        } = 0,
        /// All hooks that watch a type of events. If the data names a `key`, only hooks that watch this key.
        Watching {
            /// The type.
            event: EventType,
        } = 1,
    }
}

record! {
    /// The answer to [`AddHook`] and [`RotateHookSecret`].
    pub struct HookAdded {
        /// For a webhook, the secret that signs its requests: `whsec_` and base64.
        pub secret: Option<SecretText>,
    }

    /// The answer to a request that removes something.
    pub struct Removed {
        /// Whether it existed.
        pub was_deleted: bool,
    }

    /// The jobs that call a hook's URL or plugin, as far as the cluster keeps them.
    #[derive(Copy, Default)]
    pub struct Deliveries {
        /// Jobs that wait, run, or wait for a retry.
        pub pending: u64,
        /// Jobs that have completed.
        pub delivered: u64,
        /// Dead letters.
        pub failed: u64,
    }

    /// How a hook is doing.
    pub struct HookStatus {
        /// The hook.
        pub hook: Hook,
        /// When it was added, in Unix milliseconds.
        pub created_ms: u64,
        /// Whether its deliveries wait, or the type of its jobs is paused.
        pub is_paused: bool,
        /// Events of its source that have become jobs.
        pub event_count: u64,
        /// How often its source dropped events before the hook had read them.
        pub gap_count: u64,
        /// A description of the last gap.
        pub last_gap: Option<String> [MAX_HOOK_TEXT_BYTES],
        /// Why it reads no events now.
        pub problem: Option<String> [MAX_HOOK_TEXT_BYTES],
        /// Its deliveries; absent if its target is a job.
        pub deliveries: Option<Deliveries>,
        /// Why the last attempt of a delivery failed, unless one has succeeded since. Only this leader's count.
        pub last_error: Option<String> [MAX_HOOK_TEXT_BYTES],
    }

    /// The answer to [`ListHooks`].
    pub struct HookList {
        /// The hooks, by name.
        pub hooks: Vec<HookStatus> [MAX_HOOKS],
    }

    /// A URL that triggers a hook, without its secret.
    pub struct HookUrl {
        /// Names it among the URLs of its hook.
        pub id: String [MAX_HOOK_URL_ID_BYTES],
        /// When it stops working, in Unix milliseconds.
        pub expires_ms: u64,
    }

    /// The answer to [`GetHook`].
    pub struct HookDetails {
        /// How it is doing.
        pub status: HookStatus,
        /// Its script, or empty.
        pub script: Bytes [MAX_HOOK_SCRIPT_BYTES],
        /// The names of its headers, separated by commas.
        pub header_names: String [MAX_WEBHOOK_HEADERS * (MAX_WEBHOOK_HEADER_BYTES + 1)],
        /// The URLs that trigger it.
        pub urls: Vec<HookUrl> [MAX_HOOK_URLS],
        /// The secret of a webhook, if that was asked for.
        pub secret: Option<SecretText>,
    }

    /// What a trigger did for one hook.
    pub struct Dispatch {
        /// The hook.
        pub name: HookName,
        /// The job that has the event, unless the submit failed.
        pub job: Option<JobId>,
        /// Why it failed.
        pub error: Option<String> [MAX_HOOK_TEXT_BYTES],
    }

    /// The answer to [`TriggerHooks`].
    pub struct Triggered {
        /// One element for each hook that was to be started.
        pub dispatches: Vec<Dispatch> [MAX_HOOKS],
    }

    /// The answer to [`CreateHookUrl`].
    pub struct NewHookUrl {
        /// The URL's id and lifetime.
        pub url: HookUrl,
        /// Its path at the HTTP port of every node. The cluster stores only a hash, and cannot show it again.
        pub path: SecretText,
    }
}

const READ: Kind = Kind::Read(Consistency::Linearizable);

request! {
    /// Adds a hook, which gets the events from now on. Adding the same hook again changes nothing.
    ///
    /// `CONFLICT` if a different hook has the name; `FORBIDDEN` if the leader may not connect to the URL;
    /// `NOT_FOUND` for an unknown plugin; `TOO_LARGE` if the cluster has as many hooks as it may.
    pub struct AddHook {
        /// The hook.
        pub hook: Hook,
        /// The script that shell jobs run; empty for other targets.
        pub script: Bytes [MAX_HOOK_SCRIPT_BYTES],
        /// Whether it replaces a hook with its name. The secret, the URLs and the pending deliveries stay.
        pub should_replace: bool,
        /// Further headers of a webhook's requests.
        pub headers: Vec<Header> [MAX_WEBHOOK_HEADERS] = Vec::new(),
    }
    number: family::HOOK, 0;
    reply: HookAdded;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("add hooks");
    audit: |it| format!("set up the hook {}", it.hook.name);

    /// Removes a hook with its URLs, and cancels the pending calls of its URL or plugin.
    pub struct RemoveHook {
        /// The hook.
        pub name: HookName,
    }
    number: family::HOOK, 1;
    reply: Removed;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("remove hooks");
    audit: |it| format!("remove the hook {}", it.name);

    /// Lists all hooks, and how they are doing.
    pub struct ListHooks {}
    number: family::HOOK, 2;
    reply: HookList;
    kind: |_| READ;
    needs: |_| Needs::Admin("list hooks");

    /// Reads one hook. `NOT_FOUND` if there is none with the name.
    pub struct GetHook {
        /// The hook.
        pub name: HookName,
        /// Whether the answer has the secret of a webhook.
        pub should_include_secret: bool,
    }
    number: family::HOOK, 3;
    reply: HookDetails;
    kind: |_| READ;
    needs: |_| Needs::Admin("read hooks");

    /// Starts hooks with an event that the caller makes up. `NOT_FOUND` if a named hook does not exist.
    pub struct TriggerHooks {
        /// The hooks.
        pub recipients: Recipients,
        /// The data of the event, as JSON.
        pub data: String [MAX_HOOK_DATA_BYTES],
    }
    number: family::HOOK, 4;
    reply: Triggered;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("trigger hooks");

    /// Creates a URL that triggers one hook, and needs no token.
    pub struct CreateHookUrl {
        /// The hook.
        pub name: HookName,
        /// How long the URL works, at most five years.
        pub ttl_ms: u64,
    }
    number: family::HOOK, 5;
    reply: NewHookUrl;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("create URLs of hooks");
    audit: |it| format!("create a URL of the hook {}", it.name);

    /// Ends such a URL at once.
    pub struct RevokeHookUrl {
        /// The hook.
        pub name: HookName,
        /// The URL's id.
        pub id: String [MAX_HOOK_URL_ID_BYTES],
    }
    number: family::HOOK, 6;
    reply: Removed;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("revoke URLs of hooks");
    audit: |it| format!("revoke the URL {} of the hook {}", it.id, it.name);

    /// Pauses the calls of a hook's URL or plugin, or resumes them. The hook keeps storing its events.
    ///
    /// `INVALID_REQUEST` if its target is a job: pause the job's type instead.
    pub struct PauseHook {
        /// The hook.
        pub name: HookName,
        /// Which of the two.
        pub is_paused: bool,
    }
    number: family::HOOK, 7;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("pause hooks");

    /// Gives a webhook a new secret. `INVALID_REQUEST` for other hooks.
    pub struct RotateHookSecret {
        /// The hook.
        pub name: HookName,
        /// For how long requests are signed with the secret before it too.
        pub overlap_ms: u64,
    }
    number: family::HOOK, 8;
    reply: HookAdded;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("replace the secrets of hooks");
}
