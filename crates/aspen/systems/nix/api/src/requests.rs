//! The requests about caches. Archives travel over HTTP, as Nix sends them.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::limits::{MAX_TEAM_BYTES, MAX_TOKEN_BYTES};
use aspen_api::{Action, Kind, Needs, Over, Role, Scope, family, record, request};

use crate::limits::{
    MAX_NARINFO_BYTES, MAX_NIX_CACHE_NAME_BYTES, MAX_NIX_CACHES, MAX_NIX_FIELD_BYTES,
    MAX_NIX_PAGE_PATHS, MAX_NIX_UPSTREAM_KEYS_BYTES, MAX_NIX_URLS,
};
use crate::{PathHash, StorePath};

record! {
    /// The settings of a cache.
    pub struct NixSettings {
        /// Whether everyone who reaches the HTTP port may download.
        pub is_public: bool,
        /// Nix asks caches with lower numbers first.
        pub priority: u32,
        /// Paths are removed after this time without use; 0 for never.
        pub max_age_ms: u64,
        /// Above this size, the least recently used paths are removed; 0 for no limit.
        pub max_bytes: u64,
        /// Paths stay for this time after their last use, whatever the other settings say.
        pub min_age_ms: u64,
        /// The largest unpacked archive.
        pub max_path_bytes: u64,
        /// Public keys of other caches, separated by blanks. This cache holds no archives of their paths.
        pub upstream_keys: String [MAX_NIX_UPSTREAM_KEYS_BYTES],
    }

    /// New values for some of [`NixSettings`].
    #[derive(Default)]
    pub struct NixChanges {
        /// See [`NixSettings::is_public`].
        pub is_public: Option<bool>,
        /// See [`NixSettings::priority`].
        pub priority: Option<u32>,
        /// See [`NixSettings::max_age_ms`].
        pub max_age_ms: Option<u64>,
        /// See [`NixSettings::max_bytes`].
        pub max_bytes: Option<u64>,
        /// See [`NixSettings::min_age_ms`].
        pub min_age_ms: Option<u64>,
        /// See [`NixSettings::max_path_bytes`].
        pub max_path_bytes: Option<u64>,
        /// See [`NixSettings::upstream_keys`].
        pub upstream_keys: Option<String> [MAX_NIX_UPSTREAM_KEYS_BYTES],
    }

    /// A cache.
    pub struct NixCache {
        /// Its name.
        pub name: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The value for Nix's `trusted-public-keys`.
        pub public_key: String [MAX_NIX_FIELD_BYTES],
        /// Its settings.
        pub settings: NixSettings,
        /// The number of its paths.
        pub paths: u64,
        /// The sum of the unpacked archives that it holds.
        pub bytes: u64,
        /// When it was created, Unix milliseconds.
        pub created_at_ms: u64,
    }

    /// The answer to [`ListNixCaches`].
    pub struct NixCaches {
        /// Sorted by name.
        pub caches: Vec<NixCache> [MAX_NIX_CACHES],
        /// Rows that cannot be read.
        pub damaged_count: u32,
    }

    /// A path in a cache.
    pub struct NixPath {
        /// The path.
        pub path: StorePath,
        /// The size of its unpacked archive.
        pub bytes: u64,
        /// The team or administrator that has uploaded it; absent without a token.
        pub uploaded_by: Option<String> [MAX_TEAM_BYTES],
        /// When it was uploaded, Unix milliseconds.
        pub uploaded_at_ms: u64,
        /// About when it was last used, Unix milliseconds.
        pub used_at_ms: u64,
        /// Whether it stays, with all that it needs.
        pub is_pinned: bool,
        /// Whether only an upstream cache has its archive.
        pub is_upstream: bool,
    }

    /// The answer to [`ListNixPaths`].
    pub struct NixPaths {
        /// Sorted by hash.
        pub paths: Vec<NixPath> [MAX_NIX_PAGE_PATHS],
        /// Where the next page begins; absent after the last page.
        pub next: Option<PathHash>,
        /// Rows that cannot be read.
        pub damaged_count: u32,
    }

    /// Paths that have left a cache.
    pub struct NixRemoved {
        /// Their number.
        pub paths: u64,
        /// The sum of their unpacked archives.
        pub bytes: u64,
    }

    /// The answer to [`CheckNixAccess`].
    pub struct NixAccess {
        /// Whether the caller may upload.
        pub may_write: bool,
        /// The team whose quota its uploads use.
        pub team: Option<String> [MAX_TOKEN_BYTES],
    }

    /// How Nix reaches a cache and trusts it.
    pub struct NixEndpoint {
        /// Its URL at each member, separated by blanks.
        pub urls: String [MAX_NIX_URLS * MAX_NIX_FIELD_BYTES],
        /// The value for Nix's `trusted-public-keys`.
        pub public_key: String [MAX_NIX_FIELD_BYTES],
        /// The certificate in PEM that signs those of the members, if the cluster has one.
        pub authority: Option<String> [8_192],
    }
}

request! {
    /// Creates a cache with a new signing key. `CONFLICT` if it exists.
    pub struct CreateNixCache {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The settings that differ from the defaults.
        pub changes: NixChanges,
    }
    number: family::NIX, 0;
    reply: NixCache;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| format!("create the Nix cache {}{}", it.cache, it.changes.listed());

    /// Changes the settings of a cache.
    pub struct ChangeNixCache {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The settings that change.
        pub changes: NixChanges,
    }
    number: family::NIX, 1;
    reply: NixCache;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| format!("change the Nix cache {}{}", it.cache, it.changes.listed());

    /// Reads a cache's settings and size.
    pub struct ShowNixCache {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
    }
    number: family::NIX, 2;
    reply: NixCache;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |it| Needs::role(Role::Read, Scope::NixCaches, &it.cache);

    /// Lists the caches that the caller has a right for.
    pub struct ListNixCaches {}
    number: family::NIX, 3;
    reply: NixCaches;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::right(Action::Read, Over::AnyName(Scope::NixCaches));

    /// Removes a cache, its paths and its key.
    pub struct RemoveNixCache {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
    }
    number: family::NIX, 4;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| format!("remove the Nix cache {}", it.cache);

    /// Replaces a cache's key. The key before it still signs the present paths.
    pub struct RotateNixKey {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
    }
    number: family::NIX, 5;
    reply: NixCache;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| format!("replace the key of the Nix cache {}", it.cache);

    /// Removes the paths that a cache's settings do not keep.
    pub struct CollectNixCache {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// Only count them.
        pub is_dry_run: bool,
    }
    number: family::NIX, 6;
    reply: NixRemoved;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| (!it.is_dry_run).then(|| format!("remove old paths from the Nix cache {}", it.cache));

    /// Lists the paths of a cache.
    pub struct ListNixPaths {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// From the page before.
        pub after: Option<PathHash>,
    }
    number: family::NIX, 7;
    reply: NixPaths;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |it| Needs::role(Role::Read, Scope::NixCaches, &it.cache);
    next: |it, page| page.next.map(|next| Self { after: Some(next), ..it.clone() });

    /// Removes a path. `CONFLICT` if it is pinned, or a path that stays needs it.
    pub struct RemoveNixPath {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The path.
        pub hash: PathHash,
        /// Also remove the paths that need it.
        pub with_referrers: bool,
    }
    number: family::NIX, 8;
    reply: NixRemoved;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Admin, Scope::NixCaches, &it.cache);
    audit: |it| format!("remove {} from the Nix cache {}", it.hash, it.cache);

    /// Keeps a path and all that it needs, or ends that.
    pub struct PinNixPath {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The path.
        pub hash: PathHash,
        /// Whether to keep it.
        pub is_pinned: bool,
    }
    number: family::NIX, 9;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::NixCaches, &it.cache);
    audit: |it| format!("{} {} in the Nix cache {}", if it.is_pinned { "pin" } else { "unpin" }, it.hash, it.cache);

    /// Checks, signs and adds a path whose archive was uploaded over HTTP. `CONFLICT` if the cache has it with
    /// other contents, or lacks its archive or a dependency. A path that an upstream key has signed needs no
    /// archive.
    pub struct AddNixPath {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
        /// The narinfo file.
        pub narinfo: String [MAX_NARINFO_BYTES],
    }
    number: family::NIX, 10;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |it| Needs::role(Role::Write, Scope::NixCaches, &it.cache);

    /// Succeeds if the caller has the right to read a cache, whether or not the cache exists.
    pub struct CheckNixAccess {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
    }
    number: family::NIX, 11;
    reply: NixAccess;
    kind: |_| Kind::Local;
    needs: |it| Needs::role(Role::Read, Scope::NixCaches, &it.cache);

    /// Asks how Nix reaches a cache.
    pub struct GetNixEndpoint {
        /// The cache's name.
        pub cache: String [MAX_NIX_CACHE_NAME_BYTES],
    }
    number: family::NIX, 12;
    reply: NixEndpoint;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |it| Needs::role(Role::Read, Scope::NixCaches, &it.cache);
}

impl NixChanges {
    /// The end of a line in the audit.
    fn listed(&self) -> String {
        let limit = |name: &str, value: Option<u64>, unit: &str| match value? {
            0 => Some(format!("{name} none")),
            value => Some(format!("{name} {value} {unit}")),
        };
        let all = [
            self.is_public.map(|is_public| if is_public { "public" } else { "private" }.to_owned()),
            self.priority.map(|priority| format!("priority {priority}")),
            limit("max age", self.max_age_ms, "ms"),
            limit("max size", self.max_bytes, "bytes"),
            limit("min age", self.min_age_ms, "ms"),
            limit("max path size", self.max_path_bytes, "bytes"),
            self.upstream_keys.as_ref().map(|keys| format!("upstream keys {keys:?}")),
        ];
        let text = all.into_iter().flatten().collect::<Vec<_>>().join(", ");
        if text.is_empty() { text } else { format!(": {text}") }
    }
}
