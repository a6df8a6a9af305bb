//! The fold of a review's changes.

use aspen_forge::{
    Action, Change, Correction, Credential, Oid, RepoId, Review, SignedChange, State,
    Strategy as Merge,
};
use net_crypto::EntityKeypair;
use proptest::prelude::*;
use proptest::sample::Index;

const REPO: RepoId = RepoId(7);

/// An approval with the token of a number.
pub(crate) fn approval(head: u8, token: u8) -> Action {
    let credential =
        Credential { chain: vec![token; 32].into(), expires_ms: 9, sponsors: Default::default() };
    Action::Approve { head: oid(head), credential }
}

fn oid(byte: u8) -> Oid {
    Oid([byte; 20])
}

pub(crate) fn signed(author: &str, parents: &[&SignedChange], action: Action) -> SignedChange {
    let key = EntityKeypair::from_seed([1; 32]);
    let parents = parents.iter().map(|parent| parent.change.id()).collect();
    let author = author.parse().unwrap();
    let signer = key.entity_id();
    let change = Change {
        repo: REPO,
        number: 1,
        parents,
        author,
        time_ms: 5,
        signer,
        action,
        correction: None,
    };
    change.sign(|domain, statement| key.sign(domain, statement))
}

pub(crate) fn opening() -> SignedChange {
    let base = "main".parse().unwrap();
    let branch = "x".parse().unwrap();
    signed(
        "alice",
        &[],
        Action::OpenPatch {
            title: "t".into(),
            text: "b".into(),
            base,
            branch,
            head: oid(0),
            pusher: "alice".parse().unwrap(),
            onto: oid(8),
        },
    )
}

fn comment(text: &str) -> Action {
    Action::Comment { text: text.to_owned(), line: None }
}

/// The review after changes that each follow the one before.
fn after(steps: &[(&str, Action)]) -> Review {
    let mut changes = vec![opening()];
    for (author, action) in steps {
        changes.push(signed(author, &[changes.last().unwrap()], action.clone()));
    }
    Review::fold(REPO, 1, &changes).unwrap()
}

#[test]
fn an_approval_counts_for_one_head_and_one_other_person() {
    let approve = |head| approval(head, 0);
    let revise = |head| Action::Revise { head: oid(head), onto: None };
    let count = |steps: &[(&str, Action)]| after(steps).summary.independent_approvals();
    assert_eq!(count(&[("bob", approve(0)), ("carol", approve(0))]), 2);
    assert_eq!(count(&[("bob", approve(0)), ("bob/laptop", approve(0))]), 1);
    assert_eq!(count(&[("alice/bob", approve(0)), ("bob", approve(1))]), 0);
    assert_eq!(count(&[("bob", approve(0)), ("alice", revise(1)), ("alice", revise(0))]), 0);
    assert_eq!(count(&[("bob", revise(1)), ("bob", approve(1)), ("carol", approve(1))]), 1);
}

#[test]
fn a_new_approval_always_finds_space_and_replaces_that_of_an_older_token() {
    let names: Vec<_> = (0..20).map(|number| format!("p{number}")).collect();
    let mut steps: Vec<_> = names.iter().map(|name| (name.as_str(), approval(0, 0))).collect();
    steps.extend([("p19", approval(0, 1)), ("p19", approval(0, 1))]);
    let Review { summary, timeline, .. } = after(&steps);
    let approvals = summary.patch.unwrap().approvals;
    assert_eq!((approvals.len(), timeline.len()), (12, 21));
    assert_eq!((approvals[10].reviewer.as_str(), approvals[11].credential.chain[0]), ("p18", 1));
}

#[test]
fn a_merge_is_final_and_later_comments_stay() {
    let merge =
        Action::Merge { strategy: Merge::Squash, head: oid(0), onto: oid(8), commit: oid(9) };
    let later = [
        Action::Close {},
        Action::Reopen {},
        Action::Revise { head: oid(1), onto: None },
        comment("thanks"),
    ];
    let steps: Vec<_> = [merge].into_iter().chain(later).map(|action| ("bob", action)).collect();
    let Review { summary, timeline, .. } = after(&steps);
    assert_eq!((summary.state, summary.comment_count, timeline.len()), (State::Merged, 1, 2));
    assert_eq!(summary.patch.unwrap().head, oid(0));
}

#[test]
fn forged_foreign_and_orphaned_changes_are_ignored() {
    let first = opening();
    let mut forged = signed("bob", &[&first], comment("no"));
    forged.change.action = approval(0, 0);
    let child = signed("bob", &[&forged], comment("its parent does not count"));
    let alone = Review::fold(REPO, 1, std::slice::from_ref(&first));
    let all = [first, forged, child];
    assert_eq!(Review::fold(REPO, 1, &all), alone);
    assert_eq!((Review::fold(RepoId(8), 1, &all), Review::fold(REPO, 2, &all)), (None, None));
}

#[test]
fn the_last_edit_of_a_change_takes_its_place() {
    let first = opening();
    let original = signed("bob", &[&first], comment("hunter2"));
    let child = signed("alice", &[&original], Action::Close {});
    let edited = |count, text| {
        let correction =
            Correction { of: original.change.id(), editor: "bob".parse().unwrap(), count };
        let change = Change {
            action: comment(text),
            correction: Some(correction),
            ..original.change.clone()
        };
        change.sign(|domain, statement| EntityKeypair::from_seed([1; 32]).sign(domain, statement))
    };
    let review = Review::fold(REPO, 1, &[first.clone(), edited(2, ""), child.clone()]).unwrap();
    assert_eq!((review.summary.state, review.summary.comment_count), (State::Closed, 0));
    let all = [edited(2, ""), child, edited(1, "x"), original.clone(), first];
    assert_eq!(Review::fold(REPO, 1, &all), Some(review));
}

fn action() -> impl Strategy<Value = Action> {
    (0..6, 0..3_u8).prop_map(|(kind, byte)| match kind {
        0 => comment(&byte.to_string()),
        1 => Action::Revise { head: oid(byte), onto: None },
        2 => approval(byte, 0),
        3 => Action::Close {},
        4 => Action::Reopen {},
        _ => {
            Action::Merge { strategy: Merge::Merge, head: oid(byte), onto: oid(8), commit: oid(9) }
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_order_of_arrival_gives_the_same_state(
        steps in prop::collection::vec((action(), "[abc]", any::<[Index; 2]>()), 0..12),
        arrivals in prop::collection::vec(any::<Index>(), 24),
    ) {
        let mut changes = vec![opening()];
        for (action, author, parents) in steps {
            let change = signed(&author, &parents.map(|parent| parent.get(&changes)), action);
            if !changes.contains(&change) {
                changes.push(change);
            }
        }
        let review = Review::fold(REPO, 1, &changes).unwrap();
        let comments = changes.iter().filter(|own| matches!(own.change.action, Action::Comment { .. }));
        prop_assert_eq!(review.summary.comment_count, comments.count() as u64);
        let mut arrived: Vec<_> = arrivals.iter().map(|index| index.get(&changes).clone()).collect();
        arrived.extend(changes.into_iter().rev());
        prop_assert_eq!(Review::fold(REPO, 1, &arrived), Some(review));
    }
}
