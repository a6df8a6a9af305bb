//! The requests that install, call and watch plugins.

use aspen_api::kv::Consistency;
use aspen_api::limits::MAX_ERROR_MESSAGE_BYTES;
use aspen_api::{Key, Kind, MemberId, Needs, choice, family, numbers, record, request};
use net_types::limits::MAX_WASM_LOG_BYTES;

use crate::Call;
use crate::limits::{
    MAX_MANIFEST_BYTES, MAX_PLUGIN_HANDLES, MAX_PLUGIN_LOG_LINES, MAX_PLUGIN_NAME_BYTES,
    MAX_PLUGIN_PAYLOAD_BYTES, MAX_PLUGIN_VERSIONS, MAX_PLUGINS, MAX_TRUSTED_KEYS,
};

numbers! {
    /// How a plugin is on one node.
    pub enum State {
        /// Its module is fetched, checked and compiled.
        Loading = 1 as "loading",
        /// Its first instance starts.
        Initializing = 2 as "initializing",
        /// It serves.
        Ready = 3 as "ready",
        /// It serves, but says that it is not well.
        Degraded = 4 as "degraded",
        /// It takes no new requests, and finishes the others.
        Stopping = 5 as "stopping",
        /// It could not start, or has failed too often. The node tries again.
        Failed = 6 as "failed",
    }
}

choice! {
    /// A change to an installed plugin.
    pub enum Change {
        /// Nodes run it.
        Enable {} = 1,
        /// Nodes stop it.
        Disable {} = 2,
        /// The version that waits gets the rights that it asks for, and runs.
        Approve {} = 3,
        /// The version before the present one runs again.
        Rollback {} = 4,
        /// It is removed.
        Remove {
            /// Also if other plugins need it.
            is_forced: bool,
            /// Whether its keys are deleted.
            should_purge: bool,
        } = 5,
    }
}

record! {
    /// A line of text.
    pub struct Line {
        /// The text.
        pub text: String [MAX_ERROR_MESSAGE_BYTES],
    }

    /// A plugin of the cluster.
    pub struct PluginEntry {
        /// Its [`InstalledManifest`](crate::InstalledManifest), as JSON.
        pub manifest: String [MAX_MANIFEST_BYTES],
        /// A version that waits for the rights that it asks for.
        pub pending: Option<String> [MAX_MANIFEST_BYTES],
        /// What the waiting version asks for beyond the granted rights.
        pub asked: Vec<Line> [MAX_PLUGIN_HANDLES],
        /// The versions that [`Change::Rollback`] goes back to, the latest last.
        pub previous: Vec<Line> [MAX_PLUGIN_VERSIONS],
    }

    /// The answer to [`InstallPlugin`].
    pub struct PluginInstalled {
        /// The rights that an administrator must approve first; until then the present version runs. Empty if
        /// the new version runs.
        pub asked: Vec<Line> [MAX_PLUGIN_HANDLES],
        /// What may be wrong.
        pub warnings: Vec<Line> [MAX_PLUGIN_HANDLES],
    }

    /// The answer to [`ChangePlugin`].
    pub struct PluginChanged {
        /// The version that the change left.
        pub version: String [MAX_PLUGIN_NAME_BYTES],
        /// What may be wrong, such as plugins that need a stopped one.
        pub warnings: Vec<Line> [MAX_PLUGIN_HANDLES],
    }

    /// The answer to [`ListPlugins`].
    pub struct PluginsListed {
        /// The plugins, by name.
        pub plugins: Vec<PluginEntry> [MAX_PLUGINS],
        /// The revision of the last change. Nodes with a lower [`PluginStates::revision`] do not know it yet.
        pub revision: u64,
    }

    /// A count of a plugin.
    pub struct Count {
        /// The counter's name, such as `request_count`.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
        /// How often.
        pub value: u64,
    }

    /// A plugin on one node.
    pub struct PluginStatus {
        /// Its name.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
        /// The version that serves, or is to serve.
        pub version: String [MAX_PLUGIN_NAME_BYTES],
        /// BLAKE3 of its module.
        pub wasm_hash: String [MAX_PLUGIN_NAME_BYTES],
        /// The plugin's state.
        pub state: State,
        /// Whether the node has tried what it was last told: the newest version serves, or `reason` says why
        /// not.
        pub is_settled: bool,
        /// Why it is so, or why a newer version does not run.
        pub reason: String [MAX_ERROR_MESSAGE_BYTES],
        /// Counts since it was started.
        pub counts: Vec<Count> [MAX_PLUGIN_HANDLES],
    }

    /// The answer to [`GetPluginStates`].
    pub struct PluginStates {
        /// The node.
        pub node_id: MemberId,
        /// The revision of the manifests that the node follows.
        pub revision: u64,
        /// Its plugins, by name.
        pub plugins: Vec<PluginStatus> [MAX_PLUGINS],
    }

    /// A message in the log of a plugin.
    pub struct LogLine {
        /// Its number on this node, from 1.
        pub number: u64,
        /// When it was written, in Unix milliseconds.
        pub at_ms: u64,
        /// `error`, `warn`, `info` or `debug`.
        pub level: String [MAX_PLUGIN_NAME_BYTES],
        /// The text.
        pub text: String [MAX_WASM_LOG_BYTES],
    }

    /// The answer to [`ReadPluginLog`].
    pub struct PluginLog {
        /// The lines, the oldest first.
        pub lines: Vec<LogLine> [MAX_PLUGIN_LOG_LINES],
    }

    /// The answer to [`CallPlugin`].
    pub struct PluginReply {
        /// The plugin's [`Response`](aspen_wasm_guest_sdk::Response), as JSON.
        pub response: String [MAX_PLUGIN_PAYLOAD_BYTES],
    }

    /// An author whose plugins the cluster trusts.
    pub struct Author {
        /// The public key, in hexadecimal digits.
        pub key: String [MAX_PLUGIN_NAME_BYTES],
        /// A name for people.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
        /// When the key was added, in Unix milliseconds.
        pub added_at_ms: u64,
    }

    /// The answer to [`ListAuthors`].
    pub struct Authors {
        /// The authors, by key.
        pub authors: Vec<Author> [MAX_TRUSTED_KEYS],
    }

    /// The answer to requests that have nothing to tell.
    pub struct PluginDone {}
}

/// The name that keeps the blobs of modules.
pub const MODULE_BLOB_NAME: &str = "plugins";

request! {
    /// Installs a plugin, or a new version of it. The module must be stored as a blob before, under the name
    /// [`MODULE_BLOB_NAME`], and held until the answer.
    ///
    /// `INVALID_REQUEST` with all problems of the manifest or if its signature is wrong; `CONFLICT` if another
    /// plugin has its keys, or if plugins that it needs are missing; `FORBIDDEN` if it wants keys of the
    /// cluster's services and is not signed by a trusted author.
    pub struct InstallPlugin {
        /// The [`InstalledManifest`](crate::InstalledManifest), as JSON.
        pub manifest: String [MAX_MANIFEST_BYTES],
        /// Whether it is installed although plugins that it needs are missing.
        pub is_forced: bool,
        /// Whether a new version gets more rights than the present one has.
        pub is_approved: bool,
        /// Whether the cluster only says what it would answer. The module need not be stored then.
        pub is_check_only: bool,
    }
    number: family::PLUGIN, 0;
    reply: PluginInstalled;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("install plugins");
    audit: |it| {
        let manifest = serde_json::from_str::<serde_json::Value>(&it.manifest).unwrap_or_default();
        (!it.is_check_only).then(|| format!("set up the plugin {}", manifest["name"].as_str().unwrap_or("?")))
    };

    /// Changes an installed plugin. `NOT_FOUND` if there is none with this name; `CONFLICT` if there is no
    /// version to approve or to go back to, or if other plugins stand in the way.
    pub struct ChangePlugin {
        /// The plugin.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
        /// The change to make.
        pub change: Change,
    }
    number: family::PLUGIN, 1;
    reply: PluginChanged;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("change plugins");
    audit: |it| match it.change {
        Change::Approve {} => Some(format!("approve the permissions of the plugin {}", it.name)),
        Change::Remove { .. } => Some(format!("remove the plugin {}", it.name)),
        Change::Enable {} | Change::Disable {} | Change::Rollback {} => None,
    };

    /// Lists the plugins of the cluster.
    pub struct ListPlugins {}
    number: family::PLUGIN, 2;
    reply: PluginsListed;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::AnyToken;

    /// Tells how plugins are on the node that is asked.
    pub struct GetPluginStates {}
    number: family::PLUGIN, 3;
    reply: PluginStates;
    kind: |_| Kind::Local;
    needs: |_| Needs::AnyToken;

    /// Reads what a plugin has logged on the node that is asked. Old lines are dropped.
    pub struct ReadPluginLog {
        /// The plugin.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
        /// The number of the last line that is known; 0 for none.
        pub after: u64,
    }
    number: family::PLUGIN, 4;
    reply: PluginLog;
    kind: |_| Kind::Local;
    needs: |_| Needs::Admin("read the logs of plugins");

    /// Asks a plugin, on any node. Unless it only reads, a client sends it to one node: without an answer it is
    /// not known whether the plugin has carried it out.
    pub struct CallPlugin {
        /// The plugin's name.
        pub plugin: Key,
        /// What it is asked.
        pub call: Call,
    }
    number: family::PLUGIN, 5;
    reply: PluginReply;
    kind: |request| request.call.kind();
    needs: |request| request.call.needs(&request.plugin);

    /// Has all nodes load a plugin again, or all plugins.
    pub struct ReloadPlugins {
        /// The plugin.
        pub name: Option<String> [MAX_PLUGIN_NAME_BYTES],
    }
    number: family::PLUGIN, 6;
    reply: PluginDone;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("reload plugins");

    /// Trusts the plugins of an author.
    pub struct AddAuthor {
        /// The public key, in hexadecimal digits.
        pub key: String [MAX_PLUGIN_NAME_BYTES],
        /// A name for people.
        pub name: String [MAX_PLUGIN_NAME_BYTES],
    }
    number: family::PLUGIN, 7;
    reply: PluginDone;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("trust authors of plugins");
    audit: |it| format!("trust the plugins of {} with the key {}", it.name, it.key);

    /// Trusts an author no more. `NOT_FOUND` if the key is not listed.
    pub struct RemoveAuthor {
        /// The public key, in hexadecimal digits.
        pub key: String [MAX_PLUGIN_NAME_BYTES],
    }
    number: family::PLUGIN, 8;
    reply: PluginDone;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("trust authors of plugins");
    audit: |it| format!("end the trust in plugins with the key {}", it.key);

    /// Lists the authors whose plugins the cluster trusts.
    pub struct ListAuthors {}
    number: family::PLUGIN, 9;
    reply: Authors;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::AnyToken;
}
