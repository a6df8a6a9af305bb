//! The requests of the federation service.

use aspen_api::cluster::Done;
use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, Needs, Over, Prefix, Revision, family, request};
use aspen_plugin_api::requests::{CallPlugin, PluginReply};

use crate::limits::{MAX_ITEM_BYTES, MAX_ITEMS, MAX_NAME_BYTES};
use crate::{ConflictList, FederationStatus, FollowPreview, Invitation, Item, KeyOrigin, Promoted};

request! {
    /// Creates a share or adds to it, and answers with an invitation for all of it.
    pub struct Share {
        /// A name for the follower.
        pub with: String [MAX_NAME_BYTES],
        /// The things to add.
        pub items: Vec<Item> [MAX_ITEMS],
        /// A source of this cluster that relays to it, or empty for none; absent keeps the share's way.
        pub via: Option<String> [MAX_NAME_BYTES],
    }
    number: family::FEDERATION, 0;
    reply: Invitation;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("share with other clusters");
    audit: |it| format!("share with the cluster {}: {}", it.with, Item::list(&it.items));

    /// Ends a share, or a part of it. The follower keeps its copies.
    pub struct Unshare {
        /// The follower.
        pub with: String [MAX_NAME_BYTES],
        /// The items to take out; empty for the whole share.
        pub items: Vec<Item> [MAX_ITEMS],
    }
    number: family::FEDERATION, 1;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("share with other clusters");
    audit: |it| match &it.items[..] {
        [] => format!("end the share with the cluster {}", it.with),
        items => format!("stop sharing with the cluster {}: {}", it.with, Item::list(items)),
    };

    /// Follows a cluster, once it has answered. A new invitation for the same share replaces the old one, and
    /// absent settings then stay.
    pub struct Follow {
        /// The source's invitation.
        pub invitation: Invitation,
        /// A name for the source in place of its own.
        pub name: Option<String> [MAX_NAME_BYTES],
        /// The text before the names of its keys, repositories and documents here.
        pub under: Option<Prefix>,
        /// From 1; the lower number wins a key.
        pub priority: Option<u32>,
        /// Whether it gets calls of its shared plugins that this cluster lacks.
        pub forwards: Option<bool>,
        /// Whether to follow a source that has gone back in time, and to lose the newer data here.
        pub accepts_loss: bool,
    }
    number: family::FEDERATION, 2;
    reply: crate::SourceStatus;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("follow other clusters");
    audit: |it| format!("follow the cluster {}: {}", it.invitation.key, Item::list(&it.invitation.items));

    /// Changes the settings of a source that are given.
    pub struct SetSource {
        /// The source.
        pub name: String [MAX_NAME_BYTES],
        /// See [`Follow::priority`].
        pub priority: Option<u32>,
        /// See [`Follow::forwards`].
        pub forwards: Option<bool>,
        /// Whether nothing is exchanged with it.
        pub is_paused: Option<bool>,
        /// See [`Follow::accepts_loss`].
        pub accepts_loss: bool,
    }
    number: family::FEDERATION, 3;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("follow other clusters");
    audit: |it| if it.accepts_loss {
        format!("accept the loss of data that the cluster {} no longer has", it.name)
    } else {
        format!("change how the cluster {} is followed", it.name)
    };

    /// Stops following a cluster. It is listed as leaving until its records are removed.
    pub struct Unfollow {
        /// The source.
        pub name: String [MAX_NAME_BYTES],
        /// Whether its keys are deleted. Otherwise they become local.
        pub should_delete: bool,
    }
    number: family::FEDERATION, 4;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("follow other clusters");
    audit: |it| format!("stop following the cluster {}", it.name);

    /// Sets the name that this cluster's invitations propose.
    pub struct NameCluster {
        /// The name.
        pub name: String [MAX_NAME_BYTES],
    }
    number: family::FEDERATION, 5;
    reply: Done;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("name the cluster");
    audit: |it| format!("name the cluster {}", it.name);

    /// Lists sources and followers.
    pub struct GetFederation {}
    number: family::FEDERATION, 6;
    reply: FederationStatus;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("list other clusters");

    /// Lists the keys and items that were not applied, and the keys and refs that a stopped follower
    /// would lose.
    pub struct ListConflicts {
        /// Only those of this source.
        pub source: Option<String> [MAX_NAME_BYTES],
    }
    number: family::FEDERATION, 7;
    reply: ConflictList;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("list other clusters");

    /// Tells which cluster wrote a key's value. `NOT_FOUND` without the key.
    pub struct GetKeyOrigin {
        /// The key.
        pub key: Key,
        /// The revision to read; absent reads the newest.
        pub revision: Option<Revision>,
    }
    number: family::FEDERATION, 8;
    reply: KeyOrigin;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |it| Needs::right(Action::Read, Over::Key(&it.key));

    /// Calls a plugin in a source that shares it. The plugin service sends this after it has checked the rights
    /// of its caller. `NOT_FOUND` if no source offers the plugin.
    pub struct ForwardCall {
        /// The call. It travels without a token.
        pub call: CallPlugin,
    }
    number: family::FEDERATION, 9;
    reply: PluginReply;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("send requests to other clusters");

    /// Asks the source of an invitation, and tells what [`Follow`] would do. It changes no data.
    pub struct PreviewFollow {
        /// The request to try.
        pub follow: Follow,
    }
    number: family::FEDERATION, 10;
    reply: FollowPreview;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::Admin("follow other clusters");

    /// Makes mirrors writable. Their source no longer changes them, and need not answer.
    pub struct PromoteMirrors {
        /// The name of a repository here, or a prefix that ends with `/`.
        pub name: String [MAX_ITEM_BYTES],
    }
    number: family::FEDERATION, 11;
    reply: Promoted;
    kind: |_| Kind::Write;
    needs: |_| Needs::Admin("promote mirrors");
    audit: |it| format!("promote the mirror {}", it.name);
}
