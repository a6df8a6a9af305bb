//! The web console's pages that manage people, programs and their tokens.
//!
//! Invariant: the text of a token is only in the answer to the `POST` that has created it.

mod change;

use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, invalid};
use aspen_auth::Capability;
use aspen_auth::rights::RoleDefinition;
use aspen_console_ui::limits::PAGE_ROWS;
use aspen_console_ui::text::{visible, when};
use aspen_console_ui::{
    Form, Page, PageResult, Person, Visit, button, copy, done, empty, facts, hidden, link, notice,
    pager, search, table,
};
use aspen_identity::limits::EXPIRY_WARNING;
use aspen_identity::people::InvitePerson;
use aspen_identity::{
    AddName, IssuedToken, ListNames, ListRoles, ListTokens, ListedToken, Principal, RenewToken,
    RevokeListedToken,
};
use aspen_part::TokenPolicy;
use axum::Router;
use axum::routing::{get, post};
use maud::{Markup, html};
use net_console::age;

const NO_LOGINS: &str = "This cluster requires no tokens, so it has no logins: everyone with its ticket may do everything.";

pub(crate) fn routes() -> Router<Services> {
    Router::new()
        .route("/", get(list))
        .route("/person", get(show))
        .route("/new", get(new))
        .route("/add", post(add))
        .route("/renew", post(renew))
        .route("/revoke", post(revoke))
        .route("/remove", post(change::remove))
        .route("/rights", get(change::edit).post(change::save))
}

pub(crate) fn address(name: &str) -> String {
    link("/people/person", &[("name", name.as_bytes())])
}

fn below(name: &str, title: String) -> Page {
    Page::new(title).under("People", "/people").under(name, address(name))
}

fn has_logins(visit: &Visit) -> bool {
    visit.site.ports.tokens == TokenPolicy::Required
}

fn is_own(visit: &Visit, name: &str) -> bool {
    matches!(&visit.person, Person::Holder(_, token) if token.holder.split('/').next() == Some(name))
}

fn kind(name: &Principal) -> &'static str {
    if name.is_person { "Person" } else { "Program" }
}

/// The roles among some capabilities, and then the others.
pub(crate) fn rights(all: &[Capability]) -> Markup {
    html! {
        @for role in all.iter().filter_map(Capability::role_name) { a.badge href=(crate::roles::address(role)) { (visible(role)) } " " }
        @for it in all.iter().filter(|it| it.role_name().is_none()) { code.capability { (visible(it.to_string())) } " " }
    }
}

fn expiry(visit: &Visit, expires_ms: u64) -> Markup {
    match expires_ms.saturating_sub(visit.now_ms()) / 1_000 {
        0 => html! { span.bad { "expired" } },
        left => html! { span.warn[left < EXPIRY_WARNING.as_secs()] { "in " (age(left)) } },
    }
}

async fn named(visit: &Visit, name: &str) -> Result<Principal, ApiError> {
    let found = visit.ask(ListNames {}).await?.names.into_iter().find(|it| it.name == name);
    found.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("no person or program is called {name:?}"))
    })
}

/// The name of a form, unless it has passed to somebody else since the page was shown.
async fn shown_name(visit: &Visit, form: &Form) -> Result<String, ApiError> {
    let found = named(visit, &form.text("name")?).await?;
    let replaced = || {
        ApiError::new(
            ErrorCode::Conflict,
            "this name was removed and added again. Load its page again",
        )
    };
    (found.id.to_string() == form.text("owner")?).then_some(found.name).ok_or_else(replaced)
}

async fn list(visit: Visit) -> PageResult {
    let wanted = visit.query.text("q")?;
    let from = visit.query.text("from")?;
    let (names, tokens) = tokio::try_join!(visit.ask(ListNames {}), visit.ask(ListTokens {}))?;
    let found: Vec<_> = names
        .names
        .iter()
        .filter(|it| it.name >= from && it.name.contains(&wanted.to_lowercase()))
        .collect();
    let next = found
        .get(PAGE_ROWS)
        .map(|it| link("/people", &[("q", wanted.as_bytes()), ("from", it.name.as_bytes())]));
    let rows = html! { @for it in found.iter().take(PAGE_ROWS) { tr {
        @let ends = tokens.tokens.iter().filter(|token| token.holder == it.name).map(|token| token.expires_ms);
        td { a href=(address(&it.name)) { (visible(&it.name)) } @if is_own(&visit, &it.name) { " " span.badge { "you" } } }
        td { (kind(it)) }
        td { (rights(&it.capabilities)) }
        td.number { (ends.clone().count()) }
        td { @if let Some(end) = ends.max() { (expiry(&visit, end)) } @else { "–" } }
        td.soft { (when(it.created_ms, visit.now_ms())) }
    } } };
    let add = html! { @if has_logins(&visit) { a.button.primary href="/people/new" { "Add a person or program" } } };
    Page::new("People").actions(add).command(["user", "ls"]).show(html! {
        @if !has_logins(&visit) { (empty("No logins", NO_LOGINS, &["aspen init   # begins a cluster with logins"])) }
        @if !names.names.is_empty() { (search("q", &wanted, "Find a name", &[])) }
        @if !found.is_empty() {
            (table(&["Name", "Kind", "Rights", " Tokens", "Last token ends", "Added"], rows))
        } @else if has_logins(&visit) {
            (empty("No names found", "Each person gets a login of their own.", &["aspen user create alice --role developer"]))
        }
        (pager(None, next))
    })
}

fn life_field() -> Markup {
    html! { label { "Valid for (days)" input type="number" name="days" min="1" value="365" required; } }
}

fn life_seconds(form: &Form) -> Result<u64, ApiError> {
    Ok(u64::from(form.required::<u32>("days")?) * 86_400)
}

async fn show(visit: Visit) -> PageResult {
    let name = visit.query.text("name")?;
    let (found, listed) = tokio::try_join!(named(&visit, &name), visit.ask(ListTokens {}))?;
    let owner = found.id.to_string();
    let field = ("name", name.as_bytes());
    let rows = html! { @for it in listed.tokens.iter().filter(|it| it.holder == name) { tr {
        td.id { (format!("{:.12}", it.id)) }
        td.wrap { (rights(&it.capabilities)) }
        td { (when(it.issued_ms, visit.now_ms())) @if !it.issued_by.is_empty() { " by " (visible(&it.issued_by)) } }
        td { (expiry(&visit, it.expires_ms)) }
        td.number { (button("/people/revoke", &[field, ("token", it.id.as_bytes())], "Revoke")) }
    } } };
    let actions = html! {
        a.button href=(link("/people/rights", &[field])) { "Change roles" }
        a.button href=(link("/audit", &[("who", name.as_bytes())])) { "Show actions" }
        @if !is_own(&visit, &name) { (button("/people/remove", &[field, ("owner", owner.as_bytes())], "Remove")) }
    };
    let page = Page::new(&name).under("People", "/people").actions(actions);
    page.command(["token", "ls", &name]).command(["token", "renew", &name]).show(html! {
        (facts([
            ("Kind", html! { (kind(&found)) }),
            ("Rights", rights(&found.capabilities)),
            ("Added", when(found.created_ms, visit.now_ms())),
        ]))
        h2 { "Tokens" }
        @if rows.0.is_empty() { p.soft { "No token is left." } } @else { (table(&["Id", "Rights", "Issued", "Ends", " Action"], rows)) }
        form.bar method="post" action="/people/renew" {
            (hidden("name", &name)) (hidden("owner", &owner)) (life_field()) button { "Create a token" }
        }
    })
}

async fn new(visit: Visit) -> PageResult {
    visit.person.require(&aspen_api::Needs::Admin("create tokens"))?;
    let mut roles = visit.ask(ListRoles {}).await?.roles;
    roles.retain(|role| RoleDefinition::built_in(&role.name).is_none());
    let page = Page::new("Add a person or program").under("People", "/people");
    let page = page.command(["user", "create", "alice", "--role", "developer"]);
    page.command(["token", "create", "billing", "--capability", "read:billing/"]).show(html! {
        form.card.stack.narrow method="post" action="/people/add" {
            label { "Name" input name="name" required autofocus autocapitalize="none" autocomplete="off"; }
            label { "Kind" select name="is_person" { option value="true" { "Person" } option value="false" { "Program" } } }
            label { "Role" select name="role" {
                option value="viewer" { "Viewer: reads keys, logs and repositories" }
                option value="developer" { "Developer: changes them, and runs jobs" }
                option value="admin" { "Admin: may do everything" }
                @for role in &roles { option { (role.name) } }
                option value="" { "None: has only the rights below" }
            } }
            label { "Further rights, one on each line, such as read:billing/" textarea name="rights" rows="3" {} }
            (life_field())
            div { button.primary { "Add" } }
        }
    })
}

async fn add(visit: Visit, form: Form) -> PageResult {
    if !has_logins(&visit) {
        return Err(ApiError::new(ErrorCode::FeatureDisabled, NO_LOGINS).into());
    }
    let role = |name: String| Capability::role(&name).ok_or_else(|| invalid("unknown role"));
    let role = form.optional("role")?.map(role).transpose()?;
    let capabilities: Result<Vec<Capability>, _> = form
        .lines("rights")?
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .map(str::parse)
        .collect();
    let capabilities = capabilities.map_err(|error| invalid(error.to_string()))?;
    if role.is_none() && capabilities.is_empty() {
        return Err(invalid("choose a role, or write at least one right").into());
    }
    let capabilities = role.into_iter().chain(capabilities).collect();
    let name = form.required("name")?;
    let is_person = form.required("is_person")?;
    let ttl_seconds = life_seconds(&form)?;
    if is_person {
        return invite(&visit, InvitePerson { name, capabilities, ttl_seconds }).await;
    }
    issued(&visit, &visit.ask(AddName { name, is_person, capabilities, ttl_seconds }).await?)
}

async fn invite(visit: &Visit, request: InvitePerson) -> PageResult {
    let name = &request.name.clone();
    let text = visit.ask(request).await?.text;
    below(name, format!("Invitation for {name}")).show(html! {
        (notice(html! { "Copy it now. It works once, within a week." }))
        p.soft { (name) " pastes it into the login page, or gives it to " code { "aspen login" } "." }
        div.copyable { pre #invitation .commands.credential { (text.expose()) } (copy(text.expose())) }
        a.button.primary href=(address(name)) { "Done" }
    })
}

async fn renew(visit: Visit, form: Form) -> PageResult {
    let request =
        RenewToken { name: shown_name(&visit, &form).await?, ttl_seconds: life_seconds(&form)? };
    if visit.ask(ListNames {}).await?.names.iter().any(|it| it.name == request.name && it.is_person)
    {
        let RenewToken { name, ttl_seconds } = request;
        return invite(&visit, InvitePerson { name, capabilities: Vec::new(), ttl_seconds }).await;
    }
    issued(&visit, &visit.ask(request).await?)
}

fn token_facts(visit: &Visit, token: &ListedToken) -> Markup {
    let id = html! { code { (format!("{:.12}", token.id)) } };
    facts([
        ("Id", id),
        ("Rights", rights(&token.capabilities)),
        ("Ends", expiry(visit, token.expires_ms)),
    ])
}

fn issued(visit: &Visit, IssuedToken { token, login, listed }: &IssuedToken) -> PageResult {
    let name = &listed.holder;
    below(name, format!("New access for {name}")).show(html! {
        (notice(html! { "Copy it now. The cluster cannot show it again." }))
        (token_facts(visit, listed))
        @if let Some(login) = login {
            h2 { "Login" }
            p.soft { "For this console, for " code { "aspen login" } " and for " code { "ASPEN_TICKET" } "." }
            div.copyable { pre #login .commands.credential { (login.expose()) } (copy(login.expose())) }
        }
        h2 { "Token" }
        p.soft { "For HTTP, and for programs that have the cluster's ticket." }
        div.copyable { pre.commands.credential { (token.expose()) } (copy(token.expose())) }
        a.button.primary href=(address(name)) { "Done" }
    })
}

async fn revoke(visit: Visit, form: Form) -> PageResult {
    let holder = form.text("name")?;
    let id = form.text("token")?;
    let token = visit
        .ask(ListTokens {})
        .await?
        .tokens
        .into_iter()
        .find(|it| it.holder == holder && it.id == id);
    let token =
        token.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "this token has ended already"))?;
    let preview = html! {
        (token_facts(&visit, &token))
        p { "Programs and sessions with this token lose their access at once. This cannot be undone." }
        @if is_own(&visit, &holder) { p.alert.warn { "This is a token of your own. Save another one first, or you lock yourself out." } }
    };
    let question = below(&holder, format!("Revoke this token of {holder}?"));
    form.confirm(
        question.command(["token", "revoke", &holder, "--id", &format!("{id:.12}")]),
        preview,
        "Revoke",
    )?;
    visit.ask(RevokeListedToken { holder: holder.clone(), id }).await?;
    done(&address(&holder), "The token is revoked.")
}
