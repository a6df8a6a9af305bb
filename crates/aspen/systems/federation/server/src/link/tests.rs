//! A follower that asks whatever it likes, over a real session.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_api::ErrorCode::{Compacted, Forbidden, NotFound, Unauthorized};
use aspen_api::KeyValueStore;
use aspen_federation::ItemKind::{Document, Keys, Repo};
use aspen_plugin_api::Call;
use aspen_plugin_api::requests::CallPlugin;

use super::*;
use crate::protocol::{Page, Read, ReadItems, Wanted};
use crate::rows::{SHARES, ShareRow};
use crate::service::Federation;
use crate::tests::{invitation, item, key, store};

#[tokio::test]
async fn a_hostile_follower_reads_nothing_outside_its_share() {
    let site = aspen_part::testing::site(store(), tempfile::tempdir().unwrap()).await.unwrap();
    let source = Federation::new(&site);
    let [follower, outsider] = [2, 3].map(|it| EntityKeypair::from_seed([it; 32]));
    let _served = crate::serve::start(&source, &site.mesh).unwrap();
    let invitation =
        Invitation { key: source.identity().await.unwrap().keypair().entity_id(), ..invitation() };
    let earlier = site.store.set(key("k/a"), "before it was shared").await.unwrap().revision;
    site.store.set(key("k/a"), "shared").await.unwrap();
    let revision = site.store.set(key("k/b"), "private").await.unwrap().revision;
    let share = async |follower, expires_ms| {
        let Invitation { items, secret, share, .. } = invitation.clone();
        let (via, lineage, contact_ms, announcement) = Default::default();
        let row = ShareRow {
            items,
            standing: None,
            receipts: Vec::new(),
            since: revision,
            via,
            secret,
            expires_ms,
            follower,
            lineage,
            contact_ms,
            announcement,
        };
        site.store.write(vec![SHARES.set(&share, &row).unwrap()]).await.unwrap();
    };
    let link = async |signer: &EntityKeypair, claimed: &EntityKeypair| {
        let mut socket = bind(signer, &invitation.contact).unwrap();
        socket.cluster = claimed.entity_id();
        let peer = socket
            .node
            .connect(&PeerAddr::direct(site.mesh.entity_id(), site.mesh.local_addr()))
            .await
            .unwrap();
        Link {
            socket: Arc::new(socket),
            invitation: invitation.clone(),
            member: peer,
            peer,
            seen: Mutex::default(),
        }
    };
    let keys =
        |prefix, read| Question::Keys { items: vec![item(Keys, prefix)], generation: None, read };
    let list = |prefix| {
        keys(prefix, Read::List { has_digests: false, revision: None, after: Some(key("a")) })
    };
    let hello = || Question::Hello {
        standing: None,
        receipts: Vec::new(),
        announcement: Announcement::default(),
    };
    let open = |wanted| Question::Open { wanted };
    let refusal = async |link: &Link, question| link.ask::<Page>(question).await.unwrap_err().code;

    let mut own = link(&follower, &follower).await;
    for (expires_ms, secret, question) in
        [(u64::MAX, "secret", list("k/a")), (u64::MAX, "guess", hello()), (0, "secret", hello())]
    {
        own.invitation.secret = SecretText::new(secret.into());
        share(None, expires_ms).await;
        assert_eq!(refusal(&own, question).await, Unauthorized);
    }
    share(Some(follower.entity_id()), u64::MAX).await;
    assert_eq!(own.ask::<Page>(list("k/a")).await.unwrap().entries.len(), 1);
    for (question, code) in [
        (list("k/"), Forbidden),
        (list("_sys:"), Forbidden),
        (keys("k/a", Read::Fetch { revision, keys: vec![key("k/b")] }), Forbidden),
        (keys("k/a", Read::Fetch { revision: earlier, keys: vec![key("k/a")] }), Compacted),
        (open(Wanted::LargeValue { key: key("k/b"), reference: Bytes::new() }), Forbidden),
        (open(Wanted::Export { item: item(Repo, "k/a"), summary: Bytes::new() }), Forbidden),
        (open(Wanted::Attachment { item: item(Repo, "k/a"), id: "0".into() }), Forbidden),
        (Question::Refs { item: item(Repo, "k/a"), after: String::new() }, Forbidden),
        (
            Question::Range { label: Bytes::new(), hash: Bytes::new(), offset: 0, bytes: 1 },
            NotFound,
        ),
        (
            Question::Items {
                items: vec![item(Document, "k/")],
                read: ReadItems::List { after: None },
            },
            Forbidden,
        ),
        (
            Question::Call { call: CallPlugin { plugin: key("k/a"), call: Call::Ping {} } },
            Forbidden,
        ),
        (Question::Meet { cluster: follower.entity_id(), pass: vec![0; 64].into() }, Forbidden),
    ] {
        assert_eq!(refusal(&own, question.clone()).await, code, "{question:?}");
    }
    assert_eq!(refusal(&link(&outsider, &outsider).await, hello()).await, Unauthorized);
    assert_eq!(refusal(&link(&outsider, &follower).await, list("k/a")).await, Forbidden);
    // A source that signs with another key than the invitation's is not believed.
    own.invitation.key = outsider.entity_id();
    assert_eq!(refusal(&own, list("k/a")).await, Forbidden);
}
