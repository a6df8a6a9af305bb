//! One pass over all items of a Vault. It decides for each whether it moves.
//!
//! Invariant: a role moves only with all its policies. Otherwise a missing `deny`, or another policy of the
//! same name, would give it more rights.

use std::collections::BTreeSet;

use aspen_command::{Exit, Failure};
use aspen_secrets_commands::secrets_call::Secrets;
use futures_util::{StreamExt, stream};
use net_console::Countdown;
use serde_json::{Value, json};

use super::item::{Item, Kind, is_other_engine};
use super::ledger::{Changes, Ledger};
use super::report::{Report, quoted};
use super::side::{Side, fields, text, texts, write};
use super::survey::{POLICIES, Survey};
use super::{kv, pki, transit};
use crate::limits::PARALLEL_COPIES;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Plan,
    Copy,
    Compare,
}

enum State {
    /// The source has nothing at the path.
    Absent,
    Equal,
    /// It needs a copy, or has got one.
    Due,
    /// It has changed only in the cluster.
    Kept,
}

pub(super) struct Import<'i> {
    pub(super) source: Side<'i>,
    pub(super) cluster: &'i Secrets<'i>,
    pub(super) ledger: Ledger<'i>,
    pub(super) forced: Vec<String>,
    pub(super) is_quiet: bool,
}

impl Import<'_> {
    pub(super) async fn pass(&self, mode: Mode) -> Result<Report, Failure> {
        let bar = Countdown::new(self.is_quiet);
        bar.set(1, "listing".to_owned());
        let mut report = Report::default();
        let survey = Survey {
            source: self.source,
            cluster: self.cluster,
            report: &mut report,
            items: Vec::new(),
        };
        let items = survey.run().await?;
        let verb = if mode == Mode::Copy { "copying" } else { "comparing" };
        let mut left = items.len() as u64;
        // The mounts and the paths of policies that have not moved.
        let mut failed = BTreeSet::new();
        for group in items.chunk_by(|a, b| a.kind == b.kind) {
            let before = &failed.clone();
            let visits = group
                .iter()
                .map(|item| async move { (item, self.visit(item, mode, before).await) });
            // Mounts share a row in the cluster, and so do policies and issuers.
            let parallel = if group[0].kind <= Kind::Issuer { 1 } else { PARALLEL_COPIES };
            let mut visits = stream::iter(visits).buffer_unordered(parallel);
            while let Some((item, result)) = visits.next().await {
                bar.set(left, format!("{verb} {}: {left} left", item.kind.title()));
                left -= 1;
                match result {
                    Ok((state, wanted)) => note(&mut report, item, &state, &wanted),
                    Err(failure) if failure.exit == Exit::NotConnected => return Err(failure),
                    Err(failure) => {
                        report.counts(item.kind).in_vault += 1;
                        if !before.contains(&item.mount) {
                            report.problem(&item.path(), failure.message);
                        }
                        match item.kind {
                            Kind::Mount | Kind::Policy => {
                                failed.insert(format!("{}{}", item.mount, item.name))
                            }
                            // Its roles would trust another issuer of logins.
                            kind => {
                                kind == Kind::Settings
                                    && item.mount.starts_with("auth/")
                                    && failed.insert(item.mount.clone())
                            }
                        };
                    }
                }
            }
        }
        for path in self.ledger.others(items.iter().map(Item::path)).await? {
            let is_gone = self.source.read(&path).await.is_ok_and(|it| it.is_null());
            if is_gone && !Side::Cluster(self.cluster).read(&path).await?.is_null() {
                let why = "It was deleted in Vault, and an import deletes nothing";
                report.step(&path, why, [format!("vault delete {}", quoted(&path))]);
            }
        }
        Ok(report)
    }

    /// Reads an item of the source, with the cluster's ids in place of Vault's.
    async fn wanted(&self, item: &Item) -> Result<Value, Failure> {
        let cluster = Side::Cluster(self.cluster);
        let mut wanted = item.read(self.source, &Value::Null).await?;
        if item.kind == Kind::Policy && text(&wanted).contains(".aliases.") {
            let own = cluster.read("sys/auth").await?;
            for (mount, old) in fields(&self.source.read("sys/auth").await?) {
                if let (Some(old), Some(new)) =
                    (old["accessor"].as_str(), own[mount]["accessor"].as_str())
                {
                    wanted = json!(text(&wanted).replace(old, new));
                }
            }
        }
        if item.kind == Kind::Settings && item.name == "config/keys" {
            wanted["reserved_names"] =
                json!(transit::not_exportable(self.source, &item.mount).await?);
        }
        let issuer = text(&wanted["issuer_ref"]);
        if item.kind == Kind::Role && !["", "default"].contains(&issuer) {
            let old = self.source.read(&format!("{}issuer/{issuer}", item.mount)).await?;
            let id = pki::find(cluster, &item.mount, &old["certificate"]).await?;
            wanted["issuer_ref"] = match id {
                Some(id) if pki::has_key(self.cluster, &item.mount, &id).await? => json!(id),
                // The new intermediate replaces Vault's default.
                _ if old == self.source.read(&format!("{}issuer/default", item.mount)).await? => {
                    json!("default")
                }
                id => json!(id.as_deref().unwrap_or(issuer)),
            };
        }
        Ok(wanted)
    }

    async fn visit(
        &self,
        item: &Item,
        mode: Mode,
        failed: &BTreeSet<String>,
    ) -> Result<(State, Value), Failure> {
        if failed.contains(&item.mount) {
            return Err(Failure::other("its mount has not moved"));
        }
        let wanted = self.wanted(item).await?;
        if wanted.is_null() {
            return Ok((State::Absent, wanted));
        }
        if matches!(item.kind, Kind::Role | Kind::AppRole) && item.mount.starts_with("auth/") {
            let policies = [
                texts(&wanted["token_policies"]),
                texts(&wanted["allowed_policies"]),
                vec!["default".to_owned()],
            ];
            if let Some(name) =
                policies.iter().flatten().find(|name| failed.contains(&format!("{POLICIES}{name}")))
            {
                return Err(Failure::other(format!("its policy {name} must move first")));
            }
        }
        let found = item.read(Side::Cluster(self.cluster), &wanted).await?;
        let state = self.decide(item, &wanted, &found).await?;
        match (&state, mode) {
            (State::Due, Mode::Copy) => self.copy(item, &wanted, &found).await?,
            (State::Due, Mode::Plan) if item.kind == Kind::Policy => {
                write(self.cluster, &item.path(), json!({ "policy": wanted, "dry_run": true }))
                    .await?;
            }
            (State::Due, Mode::Compare) => {
                return Err(Failure::other("it changed during the import: repeat the import"));
            }
            _ => {}
        }
        Ok((state, wanted))
    }

    async fn decide(&self, item: &Item, wanted: &Value, found: &Value) -> Result<State, Failure> {
        if item.kind == Kind::Mount && is_other_engine(wanted, found) {
            return Err(Failure::other(format!(
                "the cluster has another engine there, so nothing in it moves. If it is unused: vault delete {}",
                quoted(&item.path())
            )));
        }
        let is_equal = item.difference(wanted, found).is_none();
        let path = item.path();
        let is_forced =
            self.forced.iter().any(|it| *it == path || it.ends_with('/') && path.starts_with(it));
        // Revocations are only added, so they cannot conflict.
        let may_replace = is_forced || item.kind == Kind::Revocations;
        match self.ledger.changes(&path, wanted, found).await? {
            Some(Changes { in_source: false, was_copied: true, .. }) if is_equal => {
                Ok(State::Equal)
            }
            Some(Changes { was_copied: false, .. }) if item.is_partial(wanted, found) => {
                Ok(State::Due)
            }
            Some(Changes { in_source: false, in_cluster: true, .. }) if !may_replace => {
                Ok(State::Kept)
            }
            _ if may_replace || is_equal => Ok(State::Due),
            Some(Changes { in_cluster: false, .. }) => Ok(State::Due),
            Some(_) => {
                Err(Failure::other("it has changed on both sides; --force PATH takes Vault's"))
            }
            None if item.is_untouched(found) => Ok(State::Due),
            None => Err(Failure::other(
                "the cluster has another one of this name; --force PATH takes Vault's",
            )),
        }
    }

    async fn copy(&self, item: &Item, wanted: &Value, found: &Value) -> Result<(), Failure> {
        let path = item.path();
        self.ledger.record(&path, wanted, found, false).await?;
        item.copy(self.source, self.cluster, wanted, found).await?;
        let found = item.read(Side::Cluster(self.cluster), wanted).await?;
        let difference = item.difference(wanted, &found);
        // If the contents differ, a client has written since the copy.
        if difference.is_none() || item.kind < Kind::Key {
            self.ledger.record(&path, wanted, &found, difference.is_none()).await?;
        }
        difference.map_or(Ok(()), |what| Err(Failure::other(format!("the copy differs in {what}"))))
    }
}

fn note(report: &mut Report, item: &Item, state: &State, wanted: &Value) {
    match state {
        State::Absent => return,
        State::Equal => report.counts(item.kind).equal += 1,
        State::Due => report.counts(item.kind).copied += 1,
        State::Kept => report.kept.push(item.path()),
    }
    report.counts(item.kind).in_vault += 1;
    let deleted = kv::deleted(wanted).join(",");
    if item.kind == Kind::Secret && !deleted.is_empty() {
        let why = "Vault does not show deleted versions. If you need them, undelete them and repeat the import";
        let secret = quoted(&format!("{}{}", item.mount, item.name));
        report.step(&item.path(), why, [format!("old kv undelete -versions={deleted} {secret}")]);
    }
    if item.kind == Kind::Policy
        && item.name != "default"
        && text(wanted).contains("identity.entity.")
        && !text(wanted).contains(".aliases.")
    {
        report.step(
            &item.path(),
            "Entities get other ids and names here. Check the paths of its templates",
            [],
        );
    }
}
