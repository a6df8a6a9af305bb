//! The fold of a history.

use crate::history::History;
use crate::record::{DaemonCommand, Precondition, Record, Spec};

fn ran(incarnation: u64, read: u64) -> Record {
    Record::Ran { incarnation, read: vec![read], output_at: read, outputs: Vec::new(), dropped: 0 }
}

#[test]
fn only_the_last_host_has_an_effect() {
    let mut history = History::default();
    let mut says = |at: u64, record: Record| history.apply(at, record);
    assert!(!says(0, ran(0, 1)), "there is no host");
    assert!(says(1, Record::Claimed { host: 7, incarnation: 1 }));
    assert!(!says(2, Record::Claimed { host: 8, incarnation: 1 }), "it was not the first");
    assert!(says(3, ran(1, 5)));
    assert!(says(4, Record::Claimed { host: 8, incarnation: 2 }));
    assert!(!says(5, ran(1, 9)), "the host before");
    assert!(!says(6, Record::Released { incarnation: 1 }));
    assert!(says(7, Record::Released { incarnation: 2 }));
    assert!(!says(8, ran(2, 9)), "it was released");
    assert_eq!((history.host, history.read), (None, vec![5]));
}

#[test]
fn a_restart_on_the_same_node_keeps_a_move_and_another_host_ends_it() {
    let mut history = History::default();
    history.apply(0, Record::Wanted { spec: Spec { is_running: true, ..Spec::default() } });
    history.apply(1, Record::Claimed { host: 1, incarnation: 1 });
    history.apply(2, Record::Asked { ask: DaemonCommand::move_to(2, "asked") });
    history.apply(3, Record::Claimed { host: 1, incarnation: 2 });
    assert_eq!(history.target(), Some(2));
    history.apply(4, Record::Released { incarnation: 2 });
    history.apply(5, Record::Claimed { host: 1, incarnation: 3 });
    assert_eq!(history.target(), Some(2));
    history.apply(6, Record::Claimed { host: 3, incarnation: 4 });
    assert_eq!(history.target(), None);
}

#[test]
fn scenario_26_forged_records_change_nothing_in_any_phase() {
    let spec = Spec { program: "p".to_owned(), is_running: true, ..Spec::default() };
    let story = [
        Record::Wanted { spec },
        Record::Claimed { host: 1, incarnation: 1 },
        ran(1, 1),
        Record::Claimed { host: 2, incarnation: 2 },
        Record::Asked { ask: DaemonCommand::move_to(3, "test") },
        Record::Ready { node: 3 },
        Record::Handed { incarnation: 2, heir: 3, is_emitted: true },
        Record::Released { incarnation: 3 },
    ];
    let mut history = History::default();
    for (at, record) in (0..).zip(story) {
        assert!(history.apply(at, record));
        let present = history.incarnation;
        let is_free = history.host.is_none();
        for incarnation in (0..6).filter(|one| is_free || *one != present) {
            let before = history.clone();
            assert!(!history.apply(at, ran(incarnation, 9)), "{at} {incarnation}");
            let released = Record::Released { incarnation };
            assert!(!history.apply(at, released), "{at} {incarnation}");
            assert!(!history.apply(at, Record::Handed { incarnation, heir: 9, is_emitted: true }));
            if incarnation != present + 1 {
                assert!(!history.apply(at, Record::Claimed { host: 9, incarnation }));
            }
            assert_eq!(history, before);
        }
    }
}

#[test]
fn a_confirmed_command_needs_the_same_host_and_program() {
    let stops_after = |record: Record| {
        let mut history = History::default();
        history.apply(0, Record::Wanted { spec: Spec { is_running: true, ..Spec::default() } });
        history.apply(1, Record::Claimed { host: 1, incarnation: 1 });
        history.apply(2, record);
        let expected = Precondition { host: Some(1), program: String::new() };
        history.apply(3, Record::AskedIf { ask: DaemonCommand::Stop {}, expected });
        !history.is_wanted()
    };
    assert!(stops_after(ran(1, 5)));
    assert!(!stops_after(Record::Claimed { host: 2, incarnation: 2 }));
    assert!(!stops_after(Record::Asked { ask: DaemonCommand::Program { program: "new".into() } }));
}
