//! Runs a server process for `aspen service`, and keeps its instance registered as long as it runs.
//!
//! The server does not depend on the cluster: if the cluster is unreachable for a while, the instance is
//! registered again later.

use std::ffi::{OsStr, OsString};
use std::time::Duration;

use aspen_api::ApiError;
use aspen_client::Client;
use aspen_command::{Failure, Outcome, ended_with};
use aspen_coordination::registry::{
    ServiceDeregister, ServiceGet, ServiceHeartbeat, ServiceRegister,
};
use net_commands::Printer;
use net_commands::process::{Process, Signals};
use tokio::process::Command;
use tokio::time::sleep;

/// Longest time to tell the cluster that the server has ended. The registration ends by itself.
const DEREGISTER_TIMEOUT: Duration = Duration::from_secs(5);

/// Registers an instance, runs a command to its end, and deregisters the instance.
pub(super) async fn run(
    client: &Client,
    request: ServiceRegister,
    ttl: Duration,
    program: &OsStr,
    arguments: &[OsString],
) -> Result<Outcome, Failure> {
    let mut signals = Signals::listen()?;
    let fencing_token = client.send(request.clone()).await?.fencing_token;
    let mut registration = Registration { client, request, ttl, fencing_token };
    let mut command = Command::new(program);
    command.args(arguments);
    let code = match Process::spawn(command) {
        Ok(mut process) => tokio::select! {
            code = process.end(&mut signals) => code,
            failure = registration.keep() => {
                // The server runs on without a registration.
                Printer::new(false).failure(&failure);
                process.end(&mut signals).await
            }
        },
        Err(failure) => Err(failure),
    };
    let deregistered = registration.end().await;
    let outcome = ended_with(code?);
    match deregistered {
        Ok(()) => Ok(outcome),
        Err(error) => Ok(outcome.with_note(format!("the instance ends within {ttl:?}: {error}"))),
    }
}

struct Registration<'a> {
    client: &'a Client,
    request: ServiceRegister,
    ttl: Duration,
    fencing_token: u64,
}

impl Registration<'_> {
    /// Sends heartbeats, and returns only if another process has registered the same instance.
    async fn keep(&mut self) -> Failure {
        loop {
            sleep(self.ttl / 3).await;
            match self.renew().await {
                Ok(true) => {}
                Ok(false) => {
                    let service = &self.request.service;
                    let id = &self.request.instance_id;
                    let text = format!(
                        "another process has registered {id} of {service}; give each its own --id"
                    );
                    return Failure::from(ApiError::new(aspen_api::ErrorCode::Conflict, text));
                }
                // The next heartbeat may get through.
                Err(_) => {}
            }
        }
    }

    /// Sends a heartbeat, or registers the instance again if it has ended.
    async fn renew(&mut self) -> Result<bool, ApiError> {
        let service = self.request.service.clone();
        let instance_id = self.request.instance_id.clone();
        let fencing_token = self.fencing_token;
        let heartbeat = ServiceHeartbeat { service, instance_id, fencing_token };
        if self.client.send(heartbeat).await?.is_success {
            return Ok(true);
        }
        let service = self.request.service.clone();
        let instance_id = self.request.instance_id.clone();
        if self.client.send(ServiceGet { service, instance_id }).await?.instance.is_some() {
            return Ok(false);
        }
        self.fencing_token = self.client.send(self.request.clone()).await?.fencing_token;
        Ok(true)
    }

    async fn end(&self) -> Result<(), ApiError> {
        let service = self.request.service.clone();
        let instance_id = self.request.instance_id.clone();
        let fencing_token = Some(self.fencing_token);
        let deregister = ServiceDeregister { service, instance_id, fencing_token };
        self.client.send_within(deregister, DEREGISTER_TIMEOUT).await.map(|_| ())
    }
}
