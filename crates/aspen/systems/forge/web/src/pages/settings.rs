//! The forge's web page for the settings and the protected branches of a repository.

use aspen_console_ui::{self as console, Form, PageResult, button, done};
use aspen_forge::limits::MAX_APPROVALS;
use aspen_forge::requests::{ConfigureRepo, NewSettings};
use aspen_forge::{Branch, RepoName};
use maud::{Markup, html};

use crate::layout::{Page, Tab, notice};
use crate::text::visible;
use crate::url::Links;
use crate::visit::{Visit, not_found};

pub(crate) fn show(visit: &Visit) -> Page {
    let name = visit.repo.name.as_str();
    let main = html! {
        @if visit.may_configure() {
            @if let Some(maintainer) = &visit.maintainer {
                (notice(html! {
                    b { (maintainer) } " created this repository, and may change its settings until an "
                    "administrator changes them. Only an administrator can give its runs secrets."
                }))
            }
            (protected_branches(visit))
            (general(visit))
        } @else {
            (notice(html! { "Changing the settings needs the capability " code { "repo-admin:" (name) } "." }))
        }
    };
    let branch = visit.repo.settings.default_branch.as_str();
    visit.frame(Tab::Settings, "Settings", main).command(["repo", "show", name]).command([
        "repo",
        "set",
        name,
        "--protect",
        branch,
    ])
}

fn protected_branches(visit: &Visit) -> Markup {
    let protected = &visit.repo.settings.protected;
    let unprotect = visit.links.page("settings/unprotect");
    html! {
        h2 { "Protected branches" }
        ul.box.rows {
            @for branch in protected.iter().map(Branch::as_str) {
                li {
                    div { b { (visible(branch)) } small { "Only merges change it, and the branches below it." } }
                    (button(&unprotect, &[("branch", branch.as_bytes())], "Unprotect…"))
                }
            }
            @if protected.is_empty() { li.empty { "No branch is protected, so each writer can push to all of them." } }
        }
        form.bar method="post" action=(visit.links.page("settings/protect")) {
            label { "Branch to protect" input name="branch" required; }
            button { "Protect" }
        }
    }
}

fn general(visit: &Visit) -> Markup {
    let settings = &visit.repo.settings;
    html! {
        h2 { "General" }
        form.card.stack.narrow method="post" action=(visit.links.page("settings/save")) {
            label { "Description" input name="description" value=(settings.description); }
            label { "Default branch" input name="branch" value=(settings.default_branch.as_str()) required; }
            label {
                "Approvals for a merge into a protected branch"
                input type="number" name="approvals" min="0" max=(MAX_APPROVALS)
                    value=(settings.required_approvals) required;
            }
            label { input type="checkbox" name="run" checked[settings.requires_run]; "Such a merge needs a successful run" }
            div { button.primary { "Save" } }
        }
    }
}

pub(crate) async fn change(
    visit: &console::Visit,
    form: &Form,
    name: RepoName,
    verb: &str,
) -> PageResult {
    let page = Links::of(&name).page("settings");
    let branch: Branch = form.required("branch")?;
    let mut settings = NewSettings::default();
    match verb {
        "protect" => settings.protect.push(branch),
        "unprotect" => {
            let question = Page::new(format!("Unprotect {branch}?"))
                .under(name.as_str(), &page)
                .command(["repo", "set", name.as_str(), "--unprotect", branch.as_str()]);
            let effect = html! { p { "Each writer can then push to it without a review, and rewrite its history." } };
            form.confirm(question, effect, "Unprotect")?;
            settings.unprotect.push(branch);
        }
        "save" => {
            settings.description = Some(form.text("description")?);
            settings.default_branch = Some(branch);
            settings.required_approvals = Some(form.required("approvals")?);
            settings.requires_run = Some(!form.bytes("run").is_empty());
        }
        _ => return Err(not_found("there is no such action").into()),
    }
    visit.ask(ConfigureRepo { name, settings }).await?;
    done(&page, "The settings were saved.")
}
