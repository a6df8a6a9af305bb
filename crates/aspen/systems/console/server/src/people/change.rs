//! The web console's forms that change the roles of a person or a program, and that remove one.

use aspen_api::cluster::EndedCredentials;
use aspen_api::invalid;
use aspen_auth::Capability;
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{Form, PageResult, Visit, commands, done, hidden, link, table};
use aspen_identity::{
    ChangeName, Dependents, ListNames, ListRoles, RemoveName, RemovedName, RightsChange,
};
use maud::{Markup, html};

use super::{address, below, named, shown_name};
use crate::roles::{change_to, lines, rights_field};
use crate::values::{ensure_seen, seen};

/// The choice that revokes everything. No name has a blank.
const REVOKE_ALL: &str = "revoke all";

pub(super) async fn edit(visit: Visit) -> PageResult {
    let name = visit.query.text("name")?;
    let (found, roles) = tokio::try_join!(named(&visit, &name), visit.ask(ListRoles {}))?;
    let own = &found.capabilities;
    below(&name, format!("Roles of {name}")).command(["user", "set", &name, "--role", "ROLE,ROLE"]).show(html! {
        form.card.stack.narrow method="post" action="/people/rights" {
            (hidden("name", &name)) (hidden("owner", found.id.to_string())) (seen(lines(own)))
            fieldset { legend { "Roles" } @for role in roles.roles.iter().filter_map(|it| Capability::role(&it.name)) {
                label { input type="checkbox" name="role" value=(role) checked[own.contains(&role)]; (role.role_name().unwrap_or_default()) }
            } }
            (rights_field("Further rights", &lines(own.iter().filter(|it| it.role_name().is_none()))))
            small { "Logins follow at once. Access keys, and tokens for secrets or repositories, keep their rights." }
            div.bar { button.primary { "Save" } a.button href=(address(&name)) { "Cancel" } }
        }
    })
}

pub(super) async fn save(visit: Visit, form: Form) -> PageResult {
    let name = shown_name(&visit, &form).await?;
    let old = named(&visit, &name).await?.capabilities;
    ensure_seen(&form, lines(&old))?;
    let roles: String = form.all("role").map(|role| visible(role) + "\n").collect();
    let change = change_to(&old, &(roles + &form.lines("rights")?))?;
    if change == RightsChange::default() {
        return Err(invalid("nothing would change. Add or remove a role or a right").into());
    }
    done(&address(&visit.ask(ChangeName { name, change }).await?.name), "Saved.")
}

fn credentials<'c>(title: &str, all: impl Iterator<Item = &'c EndedCredentials>) -> Markup {
    let rows = html! { @for it in all { tr {
        td { (it.kind) }
        td.wrap { @for one in &it.named { (visible(&one.name)) br; } @if it.count > it.named.len() as u64 { "…" } }
        td.number { (it.count) }
    } } };
    html! { @if !rows.0.is_empty() { (table(&[title, "Names", " Count"], rows)) } }
}

pub(super) async fn remove(visit: Visit, form: Form) -> PageResult {
    let name = shown_name(&visit, &form).await?;
    let dry_run =
        RemoveName { name: name.clone(), is_dry_run: true, dependents: Dependents::Revoke {} };
    let RemovedName { ended, dependents, issued } = visit.ask(dry_run.clone()).await?;
    let others = visit.ask(ListNames {}).await?.names;
    let revocations: Vec<_> = issued
        .iter()
        .map(|it| format!("aspen token revoke {} --id {:.12}", it.holder, it.id))
        .collect();
    let preview = html! {
        p { "All access of " b { (visible(&name)) } " ends at once. This cannot be undone." }
        (credentials("What ends", ended.iter().filter(|it| !dependents.contains(it))))
        @if !dependents.is_empty() {
            (credentials("What programs may depend on", dependents.iter()))
            label { "What becomes of these" select name="heir" required {
                option value="" { "Choose…" }
                option value=(REVOKE_ALL) { "Revoke them all" }
                @for it in others.iter().filter(|it| it.name != name) { option value=(it.name) { "Hand them over to " (visible(&it.name)) } }
            } small { "The person may have copies of what you hand over, so replace it in time." } }
        }
        p { "Hooks, job schedules and plugins stay. Check " a href=(link("/audit", &[("who", name.as_bytes()), ("q", b"set up ")])) { "what this name has set up" } "." }
        @if !issued.is_empty() {
            p { "It has created " (count(issued.len() as u64, "token")) " for others, and may have copies. Renew and revoke them:" }
            (commands(&revocations))
        }
    };
    let flags = ["--hand-over", "NAME"].into_iter().filter(|_| !dependents.is_empty());
    let question = below(&name, format!("Remove {name}?"))
        .command(["user", "rm", &name].into_iter().chain(flags));
    form.confirm(question, preview, "Remove")?;
    let dependents = match &*form.text("heir")? {
        "" => Dependents::Refuse {},
        REVOKE_ALL => Dependents::Revoke {},
        heir => Dependents::HandOver { heir: heir.to_owned() },
    };
    visit.ask(RemoveName { is_dry_run: false, dependents, ..dry_run }).await?;
    done("/people", &format!("{name} is removed."))
}
