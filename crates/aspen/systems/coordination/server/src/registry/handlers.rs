//! Request handlers for the service registry.

use std::sync::Arc;

use aspen_api::kv::{
    Compare, CompareTarget, Consistency, Lifetime, Relation, Transact, TransactionOperation,
    TransactionOutcome, WriteOperation,
};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Key, KeyValueStore, Revision, invalid, record};
use aspen_coordination::limits::{MAX_SERVICE_LIFE, MAX_SERVICE_RESULTS};
use aspen_coordination::registry::{
    InstanceInfo, ServiceDeregister, ServiceDeregistered, ServiceDiscover, ServiceDiscovered,
    ServiceGet, ServiceGot, ServiceHeartbeat, ServiceInstance, ServiceList, ServiceListed,
    ServiceName, ServiceRegister, ServiceRegistered, ServiceUpdate, ServiceUpdated,
};
use aspen_table::{AnyStore, Column, Row, Table, Transactor, Txn, count_damaged};

use crate::limits::{MAX_REGISTRY_NAME_BYTES, MAX_SERVICE_INSTANCES, MAX_SERVICE_RESULT_BYTES};

/// The name of a service, and the id of one of its instances.
type Id = (Key, Key);

pub(crate) const INSTANCES: Table<Id, Stored> =
    Table::<Id, Stored>::new("service_instances", "__service:{}:{}").columns(&[
        Column::text("service", |(service, _), _| service.to_string()),
        Column::text("instance_id", |(_, id), _| id.to_string()),
        Column::text("address", |_, row| row.info.address.clone()),
        Column::text("version", |_, row| row.info.version.clone()),
        Column::text("health", |_, row| row.info.health.name().into()),
        Column::number("weight", |_, row| row.info.weight.into()),
    ]);

record! {
    /// An instance's stored state.
    pub struct Stored {
        /// What it tells others.
        pub info: InstanceInfo,
        /// Time for which a heartbeat keeps it.
        pub ttl_ms: u64,
    }
}

fn check_name(service: &Key) -> Result<(), ApiError> {
    let name = service.as_bytes();
    if name.len() > MAX_REGISTRY_NAME_BYTES || name.contains(&b':') {
        let text = format!(
            "invalid service name {service}: names have at most {MAX_REGISTRY_NAME_BYTES} bytes and no colon"
        );
        return Err(invalid(text));
    }
    Ok(())
}

fn checked_id(service: Key, instance_id: Key) -> Result<Id, ApiError> {
    check_name(&service)?;
    if instance_id.as_bytes().len() > MAX_REGISTRY_NAME_BYTES {
        let text = format!(
            "the instance's id is too long; ids have at most {MAX_REGISTRY_NAME_BYTES} bytes"
        );
        return Err(invalid(text));
    }
    Ok((service, instance_id))
}

fn instance(row: Row<Id, Stored>) -> ServiceInstance {
    ServiceInstance {
        instance_id: row.key.1,
        info: row.value.info,
        fencing_token: row.created.0,
        deadline_ms: row.expires_at,
        lease_id: row.lease,
    }
}

/// `CONFLICT` if a service has no capacity for a further instance.
async fn check_count(store: &AnyStore, id @ (service, _): &Id) -> Result<(), ApiError> {
    let all = INSTANCES.scan().under(service).consistency(Consistency::Stale);
    let most = MAX_SERVICE_INSTANCES as usize;
    if store.get_local(INSTANCES.key(id)?).await?.item.is_some()
        || all.keys(store, most).await?.len() < most
    {
        return Ok(());
    }
    let text = format!("the service {service} has {most} instances, which is the limit");
    Err(ApiError::new(ErrorCode::Conflict, text))
}

pub(super) async fn register(
    store: Arc<AnyStore>,
    caller: Caller,
    request: ServiceRegister,
) -> Result<ServiceRegistered, ApiError> {
    let ServiceRegister { service, instance_id, info, ttl_ms, lease_id } = request;
    let id = checked_id(service, instance_id)?;
    let most = MAX_SERVICE_LIFE.as_millis() as u64;
    let lifetime = match lease_id {
        Some(_) if caller.reach.is_some() => {
            let text = "only a token for all keys can register an instance with a lease; use a time to live";
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        Some(lease_id) => Lifetime::Lease { lease_id },
        None if (1..=most).contains(&ttl_ms) => Lifetime::Ttl { ttl_ms },
        None => {
            let text = format!("the time to live is {ttl_ms} ms; it must be 1 to {most} ms");
            return Err(invalid(text));
        }
    };
    check_count(&store, &id).await?;
    let key = INSTANCES.key(&id)?;
    let value = INSTANCES.encode(&Stored { info, ttl_ms })?;
    // The key is created again, so that its create revision is a new token.
    let steps = [
        INSTANCES.delete(&id)?.into(),
        WriteOperation::Set { key: key.clone(), value, lifetime }.into(),
        TransactionOperation::Read { key },
    ];
    let result = store.transact_once(caller.request_id, Transact::always(steps)).await?;
    let deadline_ms = match result.outcomes.last() {
        Some(TransactionOutcome::Read { item: Some(item) }) => item.expires_at_ms,
        _ => None,
    };
    Ok(ServiceRegistered { fencing_token: result.revision.0, deadline_ms })
}

pub(super) async fn deregister(
    store: Arc<AnyStore>,
    caller: Caller,
    ServiceDeregister { service, instance_id, fencing_token }: ServiceDeregister,
) -> Result<ServiceDeregistered, ApiError> {
    let key = INSTANCES.key(&checked_id(service, instance_id)?)?;
    let is_own = fencing_token.map(|token| {
        let target = CompareTarget::CreateRevision { revision: Revision(token) };
        Compare { key: key.clone(), relation: Relation::Equal, target }
    });
    let then = vec![WriteOperation::Delete { key }.into()];
    let delete = Transact { compares: is_own.into_iter().collect(), then, otherwise: vec![] };
    let result = store.transact_once(caller.request_id, delete).await?;
    let was_deregistered = matches!(
        result.outcomes.first(),
        Some(TransactionOutcome::Deleted { was_deleted: true, .. })
    );
    Ok(ServiceDeregistered { was_deregistered })
}

/// Changes an instance if the token is that of its registration, and starts its time again.
async fn change(
    store: &AnyStore,
    id: &Id,
    fencing_token: u64,
    change: &(impl Fn(&mut InstanceInfo) + Sync),
) -> Result<ServiceUpdated, ApiError> {
    let write = |txn: Txn| async move {
        txn.load(vec![INSTANCES.key(id)?]).await?;
        let own = txn.row(&INSTANCES, id)?.filter(|row| row.created.0 == fencing_token);
        let Some(Row { value: mut stored, lease, .. }) = own else { return Ok(None) };
        change(&mut stored.info);
        let ttl = Lifetime::Ttl { ttl_ms: stored.ttl_ms };
        let lifetime = lease.map_or(ttl, |lease_id| Lifetime::Lease { lease_id });
        txn.set_with_lifetime(&INSTANCES, id, &stored, lifetime);
        txn.read_back(&INSTANCES, id);
        Ok::<_, ApiError>(Some(txn))
    };
    // The first attempt asks no quorum. The commit finds out if this node's state was old.
    let transactor = Transactor::new(store.clone());
    let committed = match write(transactor.clone().consistency(Consistency::Stale).begin()).await? {
        Some(txn) if txn.commit().await? => Some(txn),
        _ => transactor.run(write).await?,
    };
    let Some(txn) = committed else {
        return Ok(ServiceUpdated { is_success: false, deadline_ms: None });
    };
    let deadline_ms = txn.row(&INSTANCES, id)?.and_then(|row| row.expires_at);
    Ok(ServiceUpdated { is_success: true, deadline_ms })
}

pub(super) async fn heartbeat(
    store: Arc<AnyStore>,
    _: Caller,
    ServiceHeartbeat { service, instance_id, fencing_token }: ServiceHeartbeat,
) -> Result<ServiceUpdated, ApiError> {
    change(&store, &checked_id(service, instance_id)?, fencing_token, &|_| {}).await
}

pub(super) async fn update(
    store: Arc<AnyStore>,
    _: Caller,
    request: ServiceUpdate,
) -> Result<ServiceUpdated, ApiError> {
    let id = checked_id(request.service.clone(), request.instance_id.clone())?;
    let apply = |info: &mut InstanceInfo| {
        let ServiceUpdate { health, version, tags, weight, metadata, .. } = request.clone();
        info.health = health.unwrap_or(info.health);
        info.weight = weight.unwrap_or(info.weight);
        version.into_iter().for_each(|version| info.version = version);
        tags.into_iter().for_each(|tags| info.tags = tags);
        metadata.into_iter().for_each(|metadata| info.metadata = metadata);
    };
    change(&store, &id, request.fencing_token, &apply).await
}

fn check_limit(limit: u32) -> Result<usize, ApiError> {
    if (1..=MAX_SERVICE_RESULTS).contains(&(limit as usize)) {
        Ok(limit as usize)
    } else {
        Err(invalid(format!("the limit is {limit}; it must be 1 to {MAX_SERVICE_RESULTS}")))
    }
}

pub(super) async fn discover(
    store: Arc<AnyStore>,
    _: Caller,
    request: ServiceDiscover,
) -> Result<ServiceDiscovered, ApiError> {
    find_instances(&*store, request, Consistency::Linearizable).await
}

/// Finds instances for a system of the node. A stale read needs no leader.
pub async fn find_instances<S: KeyValueStore>(
    store: &S,
    request: ServiceDiscover,
    consistency: Consistency,
) -> Result<ServiceDiscovered, ApiError> {
    let limit = check_limit(request.limit)?;
    check_name(&request.service)?;
    let after =
        request.after.clone().map(|id| checked_id(request.service.clone(), id)).transpose()?;
    let all = INSTANCES.scan().under(&request.service).consistency(consistency);
    let mut scan = all.continuing(after.as_ref());
    let mut instances: Vec<ServiceInstance> = Vec::new();
    let mut bytes = 0;
    let mut damaged = Vec::new();
    while let Some(page) = scan.next_page(store).await? {
        damaged.extend(page.damaged);
        for row in page.rows.into_iter().filter(|row| request.wants(&row.value.info)) {
            if instances.len() == limit || bytes + row.bytes > MAX_SERVICE_RESULT_BYTES {
                let next_after = instances.last().map(|last| last.instance_id.clone());
                let next =
                    next_after.clone().map(|id| INSTANCES.key(&(request.service.clone(), id)));
                let damaged_count = count_damaged(&damaged, next.transpose()?.as_ref());
                return Ok(ServiceDiscovered { instances, next_after, damaged_count });
            }
            bytes += row.bytes;
            instances.push(instance(row));
        }
    }
    Ok(ServiceDiscovered {
        instances,
        next_after: None,
        damaged_count: count_damaged(&damaged, None),
    })
}

pub(super) async fn list(
    store: Arc<AnyStore>,
    _: Caller,
    ServiceList { prefix, limit, after }: ServiceList,
) -> Result<ServiceListed, ApiError> {
    let limit = check_limit(limit)?;
    after.iter().try_for_each(check_name)?;
    let mut services = Vec::<ServiceName>::new();
    let mut damaged_count = 0;
    loop {
        let mut scan = INSTANCES.scan().starting_with(&prefix);
        // The instances of a service are passed over: behind them, the next service begins.
        if let Some(last) = services.last().map(|last| &last.name).or(after.as_ref()) {
            scan = scan.past_all_under(last);
        }
        let mut page = scan.limit(1).page(&*store).await?;
        let with_these = count_damaged(&page.damaged, None).saturating_add(damaged_count);
        // A prefix with a colon reaches beyond the name, into the id of an instance.
        let found = page.rows.pop().map(|row| row.key);
        let Some((name, _)) =
            found.filter(|(name, _)| name.as_bytes().starts_with(prefix.as_bytes()))
        else {
            return Ok(ServiceListed { services, is_truncated: false, damaged_count: with_these });
        };
        if services.len() == limit {
            return Ok(ServiceListed { services, is_truncated: true, damaged_count });
        }
        damaged_count = with_these;
        services.push(ServiceName { name });
    }
}

pub(super) async fn get(
    store: Arc<AnyStore>,
    _: Caller,
    ServiceGet { service, instance_id }: ServiceGet,
) -> Result<ServiceGot, ApiError> {
    let found = INSTANCES.get(&*store, &checked_id(service, instance_id)?).await?;
    Ok(ServiceGot { instance: found.map(instance) })
}
