//! etcd's `Election` service: the owner of the oldest key is the leader.

use std::sync::Arc;

use aspen_api::kv::{Transact, TransactionOperation, WriteOperation};
use aspen_api::{Key, Revision};
use bytes::Bytes;

use super::wait_queue::{QueueSlot, changed, created_at, keys_of, oldest};
use crate::answer::ResponseSender;
use crate::kv::{key_value, put_step};
use crate::proto::{
    Answered, CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse,
    ProclaimRequest, PutRequest, ResignRequest,
};
use crate::routes::End;
use crate::session::{Session, revision, signed};
use crate::status::Status;
use crate::wire::Messages;

/// Runs a step if the caller is still the leader. Returns whether it is, and the revision.
async fn as_leader(
    session: &Session,
    leader: &LeaderKey,
    step: TransactionOperation,
) -> Result<(bool, Revision), Status> {
    let compares = vec![created_at(&leader.key, revision(leader.rev))?];
    let transaction = Transact { compares, then: vec![step], otherwise: Vec::new() };
    let done = session.ask(&transaction).await?;
    Ok((done.is_success(), done.revision))
}

async fn set_value(
    session: &Session,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Revision, Status> {
    let key = leader.key.clone();
    let lease = leader.lease;
    let put = PutRequest { key, value, lease, ..PutRequest::default() };
    match as_leader(session, leader, put_step(&put, None)?).await? {
        (true, revision) => Ok(revision),
        (false, _) => Err(Status::ELECTION_NOT_LEADER),
    }
}

/// Waits until the caller leads.
pub(crate) async fn campaign(
    session: Session,
    request: CampaignRequest,
) -> Result<CampaignResponse, Status> {
    let win = async {
        let CampaignRequest { name, lease, value } = request;
        let slot = QueueSlot::join(&session, &name, lease, value.clone()).await?;
        let leader = LeaderKey {
            name: name.clone(),
            key: slot.key.clone(),
            rev: signed(slot.created.0),
            lease: slot.lease,
        };
        if slot.value != value {
            set_value(&session, &leader, value).await?;
        }
        slot.wait_until_first(&name).await?;
        slot.keep();
        Ok(leader)
    };
    let leader = win.await.map_err(Status::of_coordination)?;
    Ok(CampaignResponse { header: session.newest_header().await, leader: Some(leader) })
}

/// Changes the value of the leader.
pub(crate) async fn proclaim(
    session: Session,
    request: ProclaimRequest,
) -> Result<Answered, Status> {
    let leader = request.leader.ok_or(Status::LEADER_MISSING)?;
    let set = set_value(&session, &leader, request.value).await;
    Ok(Answered { header: session.header(set.map_err(Status::of_coordination)?).await })
}

/// Ends a leadership.
pub(crate) async fn resign(session: Session, request: ResignRequest) -> Result<Answered, Status> {
    let leader = request.leader.ok_or(Status::LEADER_MISSING)?;
    let leave = async {
        let delete = WriteOperation::Delete { key: Key::new(leader.key.clone())? };
        as_leader(&session, &leader, delete.into()).await
    };
    // A former leader has resigned already.
    let (_, revision) = leave.await.map_err(Status::of_coordination)?;
    Ok(Answered { header: session.header(revision).await })
}

/// Tells who leads.
pub(crate) async fn leader(
    session: Session,
    request: LeaderRequest,
) -> Result<LeaderResponse, Status> {
    let found = oldest(&session, &request.name).await.map_err(Status::of_coordination)?;
    let (Some(kv), at) = found else { return Err(Status::ELECTION_NO_LEADER) };
    Ok(LeaderResponse { header: session.header(at).await, kv: Some(kv) })
}

/// Streams every leader and every change of its value.
pub(crate) async fn observe(
    session: Session,
    mut requests: Messages<LeaderRequest>,
    answers: Arc<ResponseSender>,
) -> Result<(), End> {
    let Some(LeaderRequest { name }) = requests.next().await? else { return Ok(()) };
    let all = keys_of(&name)?;
    loop {
        let (leader, mut at) = oldest(&session, &name).await?;
        let Some(kv) = leader else {
            changed(&session, all.clone(), at).await?;
            continue;
        };
        let key = kv.key.clone();
        let header = session.header(at).await;
        answers.send(&LeaderResponse { header, kv: Some(kv) }).await?;
        let mut leads = true;
        while leads {
            let page = changed(&session, &Key::new(key.clone()).map_err(Status::from)?, at).await?;
            at = page.up_to;
            for change in page.changes {
                leads = change.item.is_some();
                let Some(item) = change.item else { break };
                let header = session.header(change.revision).await;
                let kv = Some(key_value(key.clone(), item));
                answers.send(&LeaderResponse { header, kv }).await?;
            }
        }
    }
}
