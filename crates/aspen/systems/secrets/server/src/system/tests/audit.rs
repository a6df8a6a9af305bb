//! The lines of calls in the audit log.

use std::task::Poll;
use std::time::Duration;

use super::*;
use crate::audit::{FILE, REFUSED_FILE};

fn lines(world: &World, file: &str) -> Vec<Value> {
    let text = std::fs::read_to_string(world.folder.path().join(file)).unwrap_or_default();
    let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    whole.map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test]
async fn a_call_has_a_line_before_its_work_and_one_with_its_status() {
    let world = World::new().await;
    world.read(&world.root, "auth/token/lookup/hvs.abc").await;
    let [request, response] = &lines(&world, FILE)[..] else { panic!() };
    let mut expected = json!({
        "type": "request",
        "time": "1970-01-01T00:16:40.000000000Z",
        "id": request["id"],
        "member": 1,
        "client": "10.0.0.1:4000",
        "token": world.root[4..26],
        "operation": "read",
        "path": "auth/token/lookup/<token>",
    });
    assert_eq!(*request, expected);
    (expected["type"], expected["status"]) = (json!("response"), json!(404));
    assert_eq!(*response, expected);
}

#[tokio::test]
async fn a_login_names_its_role_and_its_token() {
    let world = World::new().await;
    let mut login = world.role(Value::Null, Value::Null).await;
    let (_, answer) = world.write("", "auth/approle/login", login.clone()).await;
    let [.., request, response] = &lines(&world, FILE)[..] else { panic!() };
    assert_eq!((&request["type"], &request["role"]), (&json!("request"), &json!("web")));
    assert_eq!(response["new_token"], answer["auth"]["accessor"]);
    login["secret_id"] = json!("wrong");
    world.write("", "auth/approle/login", login).await;
    let [refused] = &lines(&world, REFUSED_FILE)[..] else { panic!() };
    assert_eq!((&refused["role"], &refused["status"]), (&json!("web"), &json!(400)));
}

#[tokio::test]
async fn nothing_changes_while_the_log_is_full() {
    let mut world = World::new().await;
    let login = world.role(json!({ "secret_id_num_uses": 1 }), Value::Null).await;
    let counted = token_in(&world.set("auth/token/create", json!({ "num_uses": 1 })).await);
    let wrapped = world.wrapped("sys/wrapping/wrap", json!({ "a": 1 })).await;
    let full = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink("/dev/full", full.path().join(FILE)).unwrap();
    world.logs = Arc::new(Logs::start(full.path(), 1, None).unwrap());
    let before = world.rows().await.entries;
    for (token, path, arguments) in [
        (&world.root[..], "secret/data/a", json!({ "data": { "a": 1 } })),
        ("", "auth/approle/login", login),
        (&counted, "auth/token/lookup-self", Value::Null),
        ("", "sys/wrapping/unwrap", json!({ "token": wrapped["token"] })),
    ] {
        assert_eq!(world.write(token, path, arguments).await.0, 500, "{path}");
    }
    assert!(world.rows().await.entries == before && !world.logs.probe(1).await);
    std::fs::remove_file(full.path().join(FILE)).unwrap();
    assert!(world.logs.probe(1).await);
}

#[tokio::test]
async fn a_call_ends_and_has_both_lines_after_its_caller_hangs_up() {
    let world = World::new().await;
    let call =
        world.request(&world.root, Operation::Write, "secret/data/a", &json!({ "data": {} }));
    let trail = Arc::new(AuditTrail::new(world.logs.clone(), &call, Origin::Process, 1));
    let system = world.system.clone();
    let own = trail.clone();
    let (begun, mut has_begun) = tokio::sync::oneshot::channel();
    let (resume, resumed) = tokio::sync::oneshot::channel::<()>();
    let work = async move {
        own.begin().await?;
        begun.send(()).unwrap();
        resumed.await.unwrap();
        system.call(&call, own).await
    };
    let mut answer = Box::pin(trail.record(work, || 2));
    std::future::poll_fn(|context| {
        assert!(answer.as_mut().poll(context).is_pending());
        has_begun.try_recv().map_or(Poll::Pending, Poll::Ready)
    })
    .await;
    drop(answer);
    resume.send(()).unwrap();
    let end = async {
        while lines(&world, FILE).len() < 2 {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), end).await.unwrap();
    assert_eq!(lines(&world, FILE)[1]["status"], 200);
}
