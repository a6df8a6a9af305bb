//! The requests with which operators change sources.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::service::Caller;
use aspen_api::{ApiError, Prefix, Revision, invalid};
use aspen_federation::limits::MAX_PEERS;
use aspen_federation::{
    ConflictList, Follow, FollowPreview, Item, ItemKind, NameCluster, PreviewFollow,
    PromoteMirrors, Promoted, SetSource, SourceState, SourceStatus, Standing, Unfollow, check_name,
};
use aspen_table::Only;
use bytes::Bytes;

use crate::link::{Greeting, Link};
use crate::listing::Kind;
use crate::losses::Comparison;
use crate::protocol::{Welcome, conflict, not_found};
use crate::rows::{
    self, HEARD, Heard, IDENTITY, PERMITS, POSITIONS, Position, SOURCES, Source, no_source,
    note_addition,
};
use crate::service::Federation;
use crate::shares::check_items;
use crate::{Result, history};

const DEFAULT_PRIORITY: u32 = 100;

fn check_priority(priority: Option<u32>) -> Result<()> {
    (priority != Some(0))
        .then_some(())
        .ok_or_else(|| invalid("priorities begin at 1; local values always win"))
}

/// A request to follow that has passed all local checks.
struct Accepted {
    name: String,
    source: Source,
    /// Its items, with their names here.
    local_items: Vec<Item>,
    /// The revision of the row that it replaces; 0 for a new source.
    replaces: Revision,
}

#[derive(Clone, Copy)]
struct Resume {
    accepts_loss: bool,
}

/// With the source's code, a client would take the error for one of its own cluster.
fn cannot_follow(name: &str, error: &ApiError) -> ApiError {
    conflict(format!("cannot follow {name}: {}", error.message))
}

impl Federation {
    /// The first contact with a source. Only with `binds` it uses the invitation up.
    async fn meet_source(&self, accepted: &Accepted, binds: bool) -> Result<(Link, Welcome)> {
        let standing = Standing {
            state: SourceState::Connecting,
            lag_revisions: None,
            lag_bytes: None,
            lag_ms: None,
            conflicts: 0,
        };
        let greeting = Greeting {
            announcement: self.announcement().await?,
            standing: binds.then_some(standing),
            receipts: Vec::new(),
        };
        let seen = history::seen(&self.site.store, &accepted.name).await?;
        let opened =
            Link::open(&self.key().await?, &accepted.source.invitation, seen, &greeting).await;
        opened.map_err(|error| cannot_follow(&accepted.name, &error))
    }

    pub(crate) async fn preview(
        self: Arc<Self>,
        _: Caller,
        request: PreviewFollow,
    ) -> Result<FollowPreview> {
        self.identity().await?;
        let accepted = self.accept(&request.follow).await?;
        // A source that was restored may have forgotten this cluster, and shows its keys only to a follower.
        let (link, welcome) = self.meet_source(&accepted, accepted.replaces != Revision(0)).await?;
        let Accepted { name, source, local_items: items, .. } = accepted;
        link.forget_history();
        let comparison = Comparison::new(&self.site, &link, (&name, &source), &welcome);
        let compared = async {
            let losses = if welcome.has_gone_back {
                comparison.losses().await?
            } else {
                ConflictList::default()
            };
            Ok((comparison.left_out().await?, losses))
        };
        let (left_out, losses) = compared.await.map_err(|error| cannot_follow(&name, &error))?;
        Ok(FollowPreview { name, items, left_out, losses })
    }

    pub(crate) async fn follow(
        self: Arc<Self>,
        caller: Caller,
        request: Follow,
    ) -> Result<SourceStatus> {
        let this = &*self;
        let request = &request;
        self.identity().await?;
        let lineage = &self.site.lineage(&caller).await?;
        // The checks come before the first contact, which uses the invitation up.
        let (_, Welcome { contact, announcement, withheld, .. }) =
            self.meet_source(&self.accept(request).await?, true).await?;
        let contact_ms = self.site.member.wall().0;
        let heard = &Heard { contact, announcement, contact_ms, current_ms: None, withheld };
        let transactor = self.site.transactor();
        let name = transactor.run(|txn| async move {
            note_addition(&txn).await?;
            let Accepted { name, source, replaces, .. } = this.accept(request).await?;
            if request.accepts_loss {
                this.forget_history(&txn, &name).await?;
            }
            txn.expect(&SOURCES, &name, replaces);
            txn.set(&SOURCES, &name, &source);
            txn.set(&PERMITS, &name, lineage);
            txn.set(&HEARD, &name, heard);
            Ok::<_, ApiError>(name)
        });
        let name = name.await?;
        self.status_of(SOURCES.get(&self.site.store, &name).await?.ok_or_else(|| no_source(&name))?)
            .await
    }

    async fn accept(&self, request: &Follow) -> Result<Accepted> {
        let Follow { invitation, name, under, priority, forwards, .. } = request.clone();
        let all = rows::sources(&self.site.store, None).await?;
        let old = all.iter().find(|it| {
            (it.value.invitation.key, &it.value.invitation.share)
                == (invitation.key, &invitation.share)
        });
        let name = name.or(old.map(|it| it.key.clone())).unwrap_or(invitation.name.clone());
        let source = Source {
            invitation,
            under: under.or(old.map(|it| it.value.under.clone())).unwrap_or_default(),
            priority: priority.or(old.map(|it| it.value.priority)).unwrap_or(DEFAULT_PRIORITY),
            forwards: forwards.or(old.map(|it| it.value.forwards)).unwrap_or(false),
            is_paused: old.is_some_and(|it| it.value.is_paused),
            leaving: None,
        };
        let items = &source.invitation.items;
        check_name(&name).and(check_priority(priority))?;
        let local_items = check_items(&self.site, items, &source.under)?;
        let is_alias =
            source.under != Prefix::ALL && items.iter().all(|it| it.kind == ItemKind::Keys);
        if source.invitation.key == self.key().await?.entity_id() && !is_alias {
            return Err(invalid(
                "this cluster has made the invitation. Run the command in the other cluster",
            ));
        }
        let replaces = match old {
            Some(old) if old.value.leaving.is_some() => {
                Err(conflict(format!("{} is still being removed; try again", old.key)))
            }
            Some(old) if old.key != name || old.value.under != source.under => {
                Err(conflict(format!(
                    "this share is followed as {0}, and its name and its --under must stay. To change them, run \"aspen federation unfollow {0}\" and ask for a new invitation",
                    old.key
                )))
            }
            Some(old) => Ok(old.revision),
            None if all.iter().any(|it| it.key == name) => {
                Err(conflict(format!("another source is called {name}. Choose a name with --as")))
            }
            None if all.len() >= MAX_PEERS => {
                Err(conflict(format!("a cluster has at most {MAX_PEERS} sources")))
            }
            None => Ok(Revision(0)),
        }?;
        Ok(Accepted { name, source, local_items, replaces })
    }

    pub(crate) async fn promote(
        self: Arc<Self>,
        _: Caller,
        PromoteMirrors { name }: PromoteMirrors,
    ) -> Result<Promoted> {
        let wanted = Item { kind: ItemKind::Repo, name };
        let kind = Kind::of(&self.site, wanted.kind)?;
        let mut count = 0;
        for (name, about) in kind.copies().await? {
            // A repeated request finds the mirrors promoted, and succeeds again.
            if wanted.covers(wanted.kind, &name) && (about.source.is_some() || about.is_promoted) {
                kind.system.promote(&name).await?;
                count += 1;
            }
        }
        if count == 0 {
            return Err(not_found(format!(
                "this cluster has no mirror {:?}. Name a repository as \"aspen repo ls\" does, or a prefix such as team/",
                wanted.name
            )));
        }
        Ok(Promoted { count })
    }

    pub(crate) async fn set_source(
        self: Arc<Self>,
        caller: Caller,
        set: SetSource,
    ) -> Result<Done> {
        check_priority(set.priority)?;
        let change = |source: &mut Source| {
            source.priority = set.priority.unwrap_or(source.priority);
            source.forwards = set.forwards.unwrap_or(source.forwards);
            source.is_paused = set.is_paused.unwrap_or(source.is_paused);
        };
        let resumes =
            (set.is_paused == Some(false)).then_some(Resume { accepts_loss: set.accepts_loss });
        self.change_source(caller, &set.name, resumes, &change).await
    }

    pub(crate) async fn unfollow(
        self: Arc<Self>,
        caller: Caller,
        request: Unfollow,
    ) -> Result<Done> {
        if self.site.is_quiet().await? {
            let text = "a restored cluster would end the share of its original. Use \"aspen federation pause\", or first \"aspen cluster release\"";
            return Err(conflict(text));
        }
        self.change_source(caller, &request.name, None, &|source| {
            source.leaving = Some(request.should_delete);
        })
        .await
    }

    async fn change_source(
        &self,
        caller: Caller,
        name: &String,
        resumes: Option<Resume>,
        change: &(dyn Fn(&mut Source) + Sync),
    ) -> Result<Done> {
        let lineage = &self.site.lineage(&caller).await?;
        let update = self.site.update(caller.request_id, |txn| async move {
            let mut source = txn.get(&SOURCES, name).await?.ok_or_else(|| no_source(name))?;
            if source.leaving.is_some() {
                return Err(conflict(format!("{name} is being removed")));
            }
            change(&mut source);
            // The task ends with this change, and only it knows how current the copy is.
            let progress = txn.row(&SOURCES, name)?.and_then(|row| self.progress_of(&row));
            if let Some(current_ms) = progress.and_then(|it| it.summary().complete_ms)
                && let Some(heard) = txn.get(&HEARD, name).await?
            {
                txn.set(&HEARD, name, &Heard { current_ms: Some(current_ms), ..heard });
            }
            if let Some(Resume { accepts_loss }) = resumes {
                txn.set(&PERMITS, name, lineage);
                if accepts_loss {
                    self.forget_history(&txn, name).await?;
                } else if let Some(position) =
                    txn.get(&POSITIONS, name).await?.filter(|it| it.skipped > 0)
                {
                    // Without its settings, the follower compares all keys, and so tries the skipped ones
                    // again.
                    txn.set(&POSITIONS, name, &Position { settings: Bytes::new(), ..position });
                }
            }
            txn.allow_on_full_disk();
            txn.set(&SOURCES, name, &source);
            Ok(Done {})
        });
        update.await
    }

    pub(crate) async fn rename(
        self: Arc<Self>,
        caller: Caller,
        NameCluster { name }: NameCluster,
    ) -> Result<Done> {
        check_name(&name)?;
        let name = &name;
        let first = &self.identity().await?;
        let update = self.site.update(caller.request_id, |txn| async move {
            let mut identity = txn.get(&IDENTITY, &Only).await?.unwrap_or(first.clone());
            identity.name.clone_from(name);
            txn.set(&IDENTITY, &Only, &identity);
            Ok(Done {})
        });
        update.await
    }
}
