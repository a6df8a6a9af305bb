//! Finds the cluster and the token for `aspen mount`, and rereads their files while the mount exists.

use std::path::Path;

use aspen_api::limits::DEFAULT_REQUEST_DEADLINE;
use aspen_client::{Choice, Client, ClientOptions, Target, token_from};
use net_types::Failure;

use crate::args::Settings;
use crate::mount_point;

/// Where the ticket and the token come from.
struct Credentials {
    choice: Choice,
    token: Option<String>,
}

impl Credentials {
    fn read(&self) -> Result<Target, Failure> {
        let token = self.token.as_deref().map(token_from).transpose();
        let token = token.map_err(|error| Failure::usage(format!("the token: {error}")))?;
        let target = self.choice.target()?;
        Ok(Target { token: token.or(target.token), ..target })
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.trim().is_empty())
}

/// The file that an option names, or else the file or the text in its variable.
fn secret(name: &str, option: Option<&str>, folder: &Path) -> Result<Option<String>, Failure> {
    let fallback = format!("ASPEN_{}", name.to_uppercase());
    let Some(given) = option.map(str::to_owned).or_else(|| variable(&fallback)) else {
        return Ok(None);
    };
    let file = Path::new(given.trim());
    match file.metadata() {
        Ok(_) => Ok(Some(mount_point::outside(file, folder)?.to_string_lossy().into_owned())),
        Err(_) if option.is_none() => Ok(Some(given)),
        Err(error) => Err(Failure::usage(format!(
            "cannot read the {name} file: {error}. Name a file that only you can read, or set {fallback}: \
             all users can see options"
        ))),
    }
}

/// A client that follows changes of the members, of the mesh secret and of the token.
pub(crate) fn connect(settings: &Settings, folder: &Path) -> Result<Client, Failure> {
    let ticket = secret("ticket", settings.ticket.as_deref(), folder)?;
    let ticket = ticket.filter(|_| settings.context.is_none());
    let credentials = Credentials {
        choice: Choice::find(ticket.as_deref(), settings.context.as_deref())?,
        token: secret("token", settings.token.as_deref(), folder)?,
    };
    let Target { ticket, token, context } = credentials.read()?;
    if let Some(context) = context {
        mount_point::outside(context.file(), folder)?;
    }
    let token = token.map(|token| token.record().clone());
    let deadline = settings.timeout.unwrap_or(DEFAULT_REQUEST_DEADLINE);
    let options = ClientOptions { deadline, token, ..ClientOptions::default() };
    let client = Client::connect(&ticket, options)
        .map_err(|error| Failure::not_connected(error.to_string()))?;
    let renewed = client.clone();
    let cluster = ticket.cluster_id;
    client.follow_ticket(&ticket, move || {
        let now = credentials.read().ok().filter(|now| now.ticket.cluster_id == cluster)?;
        if let Some(token) = now.token.filter(|it| renewed.token().as_ref() != Some(it.record())) {
            renewed.set_token(token.record().clone());
            tracing::info!("the mount uses a new token");
        }
        Some(now.ticket)
    });
    Ok(client)
}
