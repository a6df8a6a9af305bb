//! The `aspen service` command: the service registry. Defines the arguments, and the request that each
//! subcommand sends.

mod keep;

use std::ffi::OsString;
use std::time::Duration;

use aspen_api::{Key, LeaseId};
use aspen_client::Client;
use aspen_command::dates::date_ms;
use aspen_command::{Columns, Failure, Outcome, columns, list_pages};
use aspen_coordination::limits::{MAX_SERVICE_LIFE, MAX_SERVICE_RESULTS};
use aspen_coordination::registry::{
    Health, InstanceInfo, MetadataPair, ServiceDeregister, ServiceDiscover, ServiceGet,
    ServiceHeartbeat, ServiceInstance, ServiceList, ServiceName, ServiceRegister, ServiceUpdate,
    ServiceUpdated, Tag,
};
use clap::{Args, Subcommand};
use net_commands::input::parse_duration;
use serde_json::{Value, json};

use super::objects::{json_name, judged};

const SERVICE: Columns<ServiceName> = columns!(|it| { name: json_name(&it.name) });

const INSTANCE: Columns<ServiceInstance> = columns!(|it| {
    address: it.info.address,
    health: it.info.health.name(),
    version: it.info.version,
    instance_id "ID": json_name(&it.instance_id);
    tags: Vec::from_iter(it.info.tags.iter().map(|tag| &tag.name)),
    weight: it.info.weight,
    metadata: Value::from_iter(it.info.metadata.iter().map(|pair| (&*pair.name, &*pair.value))),
    fencing_token: it.fencing_token,
    deadline_ms: it.deadline_ms.map(date_ms),
    lease_id: it.lease_id.map(|lease| lease.0),
});

#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Register an instance, and keep it registered while a command runs. Without a command, print its token.
    #[command(after_help = "\
Examples:
  aspen service register api --address 10.0.0.1:80 -- ./server
  aspen service register api --address 10.0.0.1:80 --version 1.4.2 --tag eu --ttl 10min

With a command, the instance is registered until the command ends, and the command's exit code is passed on.
Without one, it is registered until its time to live is over: repeat \"service heartbeat\" before that.")]
    Register(Box<Register>),
    /// End the registration of an instance.
    #[command(after_help = "\
Examples:
  aspen service deregister api 10.0.0.1:80 812
  aspen service deregister api 10.0.0.1:80 --force    without the token")]
    Deregister {
        #[command(flatten)]
        instance: Instance,
        /// The token that "service register" printed.
        #[arg(required_unless_present = "force")]
        token: Option<u64>,
        /// Remove the instance without its token.
        #[arg(long, conflicts_with = "token")]
        force: bool,
    },
    /// Find the instances of a service.
    #[command(after_help = "\
Examples:
  aspen service discover api --healthy
  aspen service discover api --version 1. --tag eu --tag canary")]
    Discover {
        /// The service.
        service: Key,
        /// Only healthy instances.
        #[arg(long)]
        healthy: bool,
        /// Only instances with this tag. Can be repeated; instances must have all of them.
        #[arg(long = "tag", value_name = "TAG")]
        tags: Vec<String>,
        /// Only instances whose version begins like this.
        #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
        version: String,
        /// Most instances to show.
        #[arg(long, default_value_t = MAX_SERVICE_RESULTS)]
        limit: usize,
    },
    /// List the services that have instances.
    #[command(after_help = "Example:\n  aspen service ls")]
    Ls {
        /// Only services whose name begins like this.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Show one instance.
    #[command(after_help = "Example:\n  aspen --json service show api 10.0.0.1:80")]
    Show {
        #[command(flatten)]
        instance: Instance,
    },
    /// Keep an instance registered: its time to live starts again. Exit code 1 if it is not registered.
    #[command(after_help = "Example:\n  aspen service heartbeat api 10.0.0.1:80 812")]
    Heartbeat {
        #[command(flatten)]
        registration: Registration,
    },
    /// Set the health of an instance: healthy, unhealthy or unknown.
    #[command(after_help = "Example:\n  aspen service health api 10.0.0.1:80 812 unhealthy")]
    Health {
        #[command(flatten)]
        registration: Registration,
        /// The new health.
        #[arg(value_parser = parse_health)]
        health: Health,
    },
    /// Change what an instance tells others.
    #[command(after_help = "\
Example:
  aspen service update api 10.0.0.1:80 812 --version 1.4.3 --weight 50")]
    Update {
        #[command(flatten)]
        registration: Registration,
        /// The new version.
        #[arg(long)]
        version: Option<String>,
        /// A new tag, in place of the old ones. Can be repeated.
        #[arg(long = "tag", value_name = "TAG")]
        tags: Option<Vec<String>>,
        /// The new weight.
        #[arg(long)]
        weight: Option<u32>,
        /// New metadata, in place of the old. Can be repeated.
        #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = parse_pair)]
        metadata: Option<Vec<MetadataPair>>,
    },
}

/// Names an instance.
#[derive(Clone, Debug, Args)]
pub(crate) struct Instance {
    /// The service.
    service: Key,
    /// The instance's id.
    id: Key,
}

/// Names a registration of an instance.
#[derive(Clone, Debug, Args)]
pub(crate) struct Registration {
    #[command(flatten)]
    instance: Instance,
    /// The token that "service register" printed.
    token: u64,
}

/// A new registration.
#[derive(Clone, Debug, Args)]
pub(crate) struct Register {
    /// The service.
    service: Key,
    /// Where clients reach the instance.
    #[arg(long)]
    address: String,
    /// The instance's id [default: its address]
    #[arg(long)]
    id: Option<Key>,
    /// Its version.
    #[arg(long, default_value = "", hide_default_value = true)]
    version: String,
    /// A tag. Can be repeated.
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Its share of the load beside the weights of other instances.
    #[arg(long, default_value_t = 100)]
    weight: u32,
    /// A name and a value for clients. Can be repeated.
    #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = parse_pair)]
    metadata: Vec<MetadataPair>,
    /// Its health: healthy, unhealthy or unknown.
    #[arg(long, default_value = "healthy", value_parser = parse_health)]
    health: Health,
    /// The registration ends after this time without a heartbeat.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_life)]
    ttl: Duration,
    /// Register it as long as this lease lives, in place of the time to live.
    #[arg(long, conflicts_with = "command")]
    lease: Option<LeaseId>,
    /// Command to run while the instance is registered.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

fn parse_health(text: &str) -> Result<Health, String> {
    let found = Health::ALL.iter().copied().find(|health| health.name() == text);
    found.ok_or_else(|| "expected healthy, unhealthy or unknown".to_owned())
}

fn parse_pair(text: &str) -> Result<MetadataPair, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok(MetadataPair { name: name.to_owned(), value: value.to_owned() })
}

fn parse_life(text: &str) -> Result<Duration, String> {
    let life = parse_duration(text)?;
    if (Duration::from_millis(1)..=MAX_SERVICE_LIFE).contains(&life) {
        Ok(life)
    } else {
        Err(format!("expected 1ms to {}s", MAX_SERVICE_LIFE.as_secs()))
    }
}

fn tags(names: Vec<String>) -> Vec<Tag> {
    names.into_iter().map(|name| Tag { name }).collect()
}

impl Register {
    fn request(&self) -> Result<ServiceRegister, Failure> {
        let instance_id = match &self.id {
            Some(id) => id.clone(),
            None => self
                .address
                .parse()
                .map_err(|error| Failure::usage(format!("--address: {error}")))?,
        };
        let info = InstanceInfo {
            version: self.version.clone(),
            tags: tags(self.tags.clone()),
            weight: self.weight,
            metadata: self.metadata.clone(),
            health: self.health,
            ..InstanceInfo::at(self.address.clone())
        };
        let ttl_ms = self.ttl.as_millis() as u64;
        let lease_id = self.lease;
        Ok(ServiceRegister { service: self.service.clone(), instance_id, info, ttl_ms, lease_id })
    }
}

impl Registration {
    fn update(self) -> ServiceUpdate {
        let Self { instance: Instance { service, id: instance_id }, token: fencing_token } = self;
        ServiceUpdate {
            service,
            instance_id,
            fencing_token,
            health: None,
            version: None,
            tags: None,
            weight: None,
            metadata: None,
        }
    }
}

pub(super) async fn run(client: &Client, command: ServiceCommand) -> Result<Outcome, Failure> {
    match command {
        ServiceCommand::Register(register) => {
            let request = register.request()?;
            if let Some((program, arguments)) = register.command.split_first() {
                return keep::run(client, request, register.ttl, program, arguments).await;
            }
            let service = json_name(&request.service);
            let id = json_name(&request.instance_id);
            let registered = client.send(request).await?;
            let token = registered.fencing_token;
            let deadline = registered.deadline_ms.map(date_ms);
            let json = json!({ "status": "success", "service": service, "instance_id": id,
                               "fencing_token": token, "deadline_ms": deadline });
            Ok(Outcome::new(json, token.to_string()))
        }
        ServiceCommand::Deregister { instance: Instance { service, id }, token, force: _ } => {
            let request = ServiceDeregister { service, instance_id: id, fencing_token: token };
            let was_deleted = client.send(request).await?.was_deregistered;
            let text = match (was_deleted, token) {
                (true, _) => "deregistered",
                (false, None) => "was not registered",
                (false, Some(_)) => "was not registered with this token",
            };
            Ok(Outcome::new(json!({ "was_deleted": was_deleted }), text))
        }
        ServiceCommand::Discover { service, healthy, tags: wanted, version, limit } => {
            let request = ServiceDiscover {
                service,
                is_healthy_only: healthy,
                tags: tags(wanted),
                version_prefix: version,
                limit: limit.clamp(1, MAX_SERVICE_RESULTS) as u32,
                after: None,
            };
            list_pages(client, request, limit, &INSTANCE, "no instances", |page| {
                (page.instances, page.damaged_count)
            })
            .await
        }
        ServiceCommand::Ls { prefix } => {
            let list = ServiceList { prefix, limit: MAX_SERVICE_RESULTS as u32, after: None };
            list_pages(client, list, usize::MAX, &SERVICE, "no services", |page| {
                (page.services, page.damaged_count)
            })
            .await
        }
        ServiceCommand::Show { instance: Instance { service, id } } => {
            let get = ServiceGet { service: service.clone(), instance_id: id.clone() };
            match client.send(get).await?.instance {
                Some(found) => Ok(Outcome::record(&INSTANCE, &found)),
                None => {
                    Err(Failure::not_found(format!("the service {service} has no instance {id}")))
                }
            }
        }
        ServiceCommand::Heartbeat { registration } => {
            let Registration { instance: Instance { service, id }, token } = registration;
            let heartbeat = ServiceHeartbeat { service, instance_id: id, fencing_token: token };
            Ok(updated(&client.send(heartbeat).await?))
        }
        ServiceCommand::Health { registration, health } => {
            let update = ServiceUpdate { health: Some(health), ..registration.update() };
            Ok(updated(&client.send(update).await?))
        }
        ServiceCommand::Update { registration, version, tags: names, weight, metadata } => {
            let tags = names.map(tags);
            let update = ServiceUpdate { version, tags, weight, metadata, ..registration.update() };
            Ok(updated(&client.send(update).await?))
        }
    }
}

fn updated(result: &ServiceUpdated) -> Outcome {
    let json =
        json!({ "is_success": result.is_success, "deadline_ms": result.deadline_ms.map(date_ms) });
    let why = "the instance is not registered with this token; register it again";
    judged(Outcome::new(json, "updated"), result.is_success, why)
}
