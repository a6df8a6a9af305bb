//! The web console's page for a person's S3 access keys. Administrators see the keys of all.

use aspen_api::codec::Wire;
use aspen_api::invalid;
use aspen_auth::Capability;
use aspen_auth::s3::{CreateS3Key, ListS3Keys, RevokeS3Key};
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Form, Page, PageResult, Person, Visit, button, commands, done, empty, link, pager, table,
};
use maud::html;
use rand_core::{OsRng, RngCore};

use super::kinds;

pub(super) const PATH: &str = "/buckets/keys";

pub(super) fn may_open(person: &Person) -> bool {
    let is_login = matches!(person, Person::Holder(_, token) if token.follows_name);
    person.is_admin() || is_login && person.may_open("/buckets")
}

pub(super) async fn list(visit: Visit) -> PageResult {
    let found = visit.ask(ListS3Keys { after: visit.query.optional("after")? }).await?;
    let rows = html! { @for key in &found.keys { tr {
        td.id { (visible(&key.id)) }
        td { (visible(&key.name)) }
        td { (visible(key.owner.as_deref().unwrap_or("–"))) }
        td { @for it in &key.capabilities { div { code { (visible(it.to_string())) } } } }
        td.soft { (when(key.created_ms, visit.now_ms())) }
        td.number { (button("/buckets/keys/revoke", &[("id", key.id.as_bytes())], "Revoke")) }
    } } };
    Page::new("Files").command(["s3", "key", "ls"]).command(["s3", "key", "create"]).show(html! {
        (kinds(&visit, PATH))
        form.card.bar.roomy method="post" action="/buckets/keys/create" {
            label.grow { "Name" input name="name" required autocomplete="off"; }
            label.grow { "Limit it to (optional)" input name="capabilities" autocomplete="off" placeholder="read:films/ full:backups/"; }
            button.primary { "Create a key" }
        }
        @if found.keys.is_empty() { (empty("No access keys", "A program that speaks S3 needs a key. It allows at most what you may do.", &[])) }
        @else { (table(&["Key", "Name", "Owner", "Allows", "Created", " Action"], rows)) }
        (pager(None, found.next.as_ref().map(|next| link(PATH, &[("after", next.as_bytes())]))))
    })
}

pub(super) async fn create(visit: Visit, form: Form) -> PageResult {
    let wanted: Result<Vec<Capability>, _> =
        form.text("capabilities")?.split_whitespace().map(str::parse).collect();
    let wanted =
        wanted.map_err(|_| invalid("write read:, write:, delete: or full: before each BUCKET/"))?;
    let mut random = [0; 40];
    OsRng.fill_bytes(&mut random);
    let key = CreateS3Key::new(&random, form.text("name")?, wanted);
    key.check().map_err(|error| invalid(error.to_string()))?;
    visit.ask(key.clone()).await?;
    Page::new("New access key").under("Access keys", PATH).show(html! {
        p.notice { "Copy the secret now. It is not shown again." }
        (commands(&[key.variables()]))
        a.button href=(PATH) { "Done" }
    })
}

pub(super) async fn revoke(visit: Visit, form: Form) -> PageResult {
    let id: String = form.required("id")?;
    let question = Page::new(format!("Revoke {id}?"))
        .under("Access keys", PATH)
        .command(["s3", "key", "revoke", &id]);
    form.confirm(
        question,
        html! { p { "Programs and presigned URLs with this key stop working at once." } },
        "Revoke",
    )?;
    let was_deleted = visit.ask(RevokeS3Key { id }).await?.was_deleted;
    done(PATH, if was_deleted { "Revoked." } else { "There was no such key." })
}
