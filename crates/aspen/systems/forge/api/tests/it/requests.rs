//! The numbers and bytes of all requests and stored records, which never change.

use aspen_api::codec::Wire;
use aspen_api::{Request, RequestVisitor};
use aspen_forge::requests::{
    ChangeReview, ClearRepo, ConfigureRepo, CreatePijulPassword, CreateRepo, FileLine,
    GetPatchDiff, GetPatchStatus, GetRepo, GetReview, ListRepos, ListReviews, NewSettings, OpenGit,
    OpenIssue, OpenPatch, RemoveRepo, Step,
};
use aspen_forge::{
    Action, Branch, Line, News, Notice, Oid, RepoName, Review, ReviewAction, ReviewKind,
    SecretsFor, State, Strategy,
};
use data_encoding::HEXLOWER;

use crate::fold::{approval, opening};

fn hex(value: &impl Wire) -> String {
    HEXLOWER.encode(&value.to_bytes())
}

fn line<R: Request>(request: &R) -> String {
    format!("{} {} {}", R::NUMBER, R::NAME, hex(request)).trim_end().to_owned()
}

fn requests() -> Vec<String> {
    let repo = || "a/b".parse::<RepoName>().unwrap();
    let branch = |name: &str| name.parse::<Branch>().unwrap();
    let kind = ReviewKind::Patch;
    let number = 9;
    let title = || "t".to_owned();
    let text = || "x".to_owned();
    let settings = NewSettings {
        description: Some(text()),
        default_branch: Some(branch("m")),
        protect: vec![branch("p")],
        unprotect: vec![branch("u")],
        required_approvals: Some(2),
        protect_tags: vec!["v*".parse().unwrap()],
        unprotect_tags: vec!["w".parse().unwrap()],
        requires_run: Some(true),
        secrets: Some(SecretsFor::Approved),
    };
    vec![
        line(&CreateRepo { name: repo(), settings, is_pijul: false }),
        line(&ConfigureRepo { name: repo(), settings: NewSettings::default() }),
        line(&RemoveRepo { name: repo() }),
        line(&GetRepo { name: repo() }),
        line(&ListRepos { prefix: text(), after: Some(repo()) }),
        line(&OpenIssue { repo: repo(), title: title(), text: text() }),
        line(&OpenPatch {
            repo: repo(),
            title: title(),
            text: text(),
            branch: branch("f"),
            base: Some(branch("m")),
        }),
        line(&ChangeReview { repo: repo(), kind, number, step: Step::Close {} }),
        line(&GetReview { repo: repo(), kind, number }),
        line(&ListReviews {
            repo: repo(),
            kind,
            state: Some(State::Merged),
            before: Some(4),
            limit: 5,
        }),
        line(&GetPatchDiff { repo: repo(), number }),
        line(&OpenGit { repo: repo(), is_push: true }),
        line(&ClearRepo { name: repo() }),
        line(&GetPatchStatus { repo: repo(), number }),
        line(&CreatePijulPassword { repo: repo() }),
    ]
}

fn records() -> Vec<String> {
    let text = || "x".to_owned();
    let head = Oid([1; 20]);
    let strategy = Strategy::Squash;
    let commit = Some("c".to_owned());
    let base = || "m".parse::<Branch>().unwrap();
    let steps = [
        Step::Comment {
            text: text(),
            anchor: Some(FileLine { path: "p".to_owned(), line: 3, commit: None }),
        },
        Step::Reopen {},
        Step::Approve { commit: commit.clone(), base: Some(base()) },
        Step::Merge {
            strategy,
            commit,
            message: Some(text()),
            should_delete_branch: true,
            base: Some(base()),
        },
        Step::Amend { title: Some(text()), text: None, base: Some(base()) },
        Step::EditComment { comment: 2, text: Some(text()) },
    ];
    let actions = [
        Action::OpenIssue { title: "t".to_owned(), text: text() },
        Action::Comment {
            text: text(),
            line: Some(Line { commit: head, path: "p".to_owned(), number: 3 }),
        },
        Action::Revise { head, onto: Some(Oid([2; 20])) },
        approval(1, 2),
        Action::Close {},
        Action::Reopen {},
        Action::Merge { strategy, head, onto: Oid([2; 20]), commit: Oid([3; 20]) },
        Action::Retarget { base: base(), onto: head },
    ];
    let first = opening();
    let review = Review::open(&first.change).unwrap();
    let mut lines = vec![format!("change {}", hex(&first)), format!("review {}", hex(&review))];
    lines.extend(steps.iter().map(|step| format!("step {}", hex(step))));
    lines.extend(actions.iter().map(|action| format!("action {}", hex(action))));
    let actor = || review.summary.author.clone();
    let ref_name = base().to_ref();
    let notices = vec![
        Notice::Pushed {
            actor: actor(),
            ref_name: ref_name.clone(),
            before: None,
            after: Some(head),
        },
        Notice::Reviewed {
            actor: actor(),
            deed: ReviewAction::Commented,
            review: review.summary.clone(),
            text: Some(text()),
        },
        Notice::RunFinished {
            actor: actor(),
            number: 2,
            status: text(),
            ref_name,
            commit: head,
            patch: None,
        },
    ];
    lines.push(format!("news {}", hex(&News { repo: "a/b".parse().unwrap(), notices })));
    lines
}

/// The number of declared requests.
struct Declared(usize);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0 += 1;
    }
}

#[test]
fn requests_and_records_are_pinned() {
    let found = [requests(), records()].concat().join("\n");
    assert!(found == include_str!("requests.txt").trim_end(), "\n{found}\n");
    let mut declared = Declared(0);
    aspen_forge::requests::each_request(&mut declared);
    assert_eq!(declared.0, requests().len(), "a request is not pinned");
}
