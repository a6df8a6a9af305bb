//! A bucket at the cluster's own S3 port, with an access key that lasts for one command.

use aspen_auth::s3::{CreateS3Key, RevokeS3Key};
use aspen_client::Client;
use aspen_command::{Exit, Failure};
use aspen_identity::settings::ListSettings;
use aspen_secrets::GetNodeAuthority;
use bytes::Bytes;
use rand_core::{OsRng, RngCore};
use rusty_s3::{Credentials, Method};
use url::Url;

use super::bucket::{Bucket, Parts};

/// A bucket of the cluster, which may not exist yet. Call [`Self::close`] at the end.
pub struct OwnBucket {
    pub(super) bucket: Bucket,
    key_id: String,
}

/// The S3 port of a member that answers.
async fn own_port(client: &Client) -> Result<Url, Failure> {
    let advice = "pass the address of the cluster's S3 port with --to";
    let settings = client.send(ListSettings {}).await.map_err(|error| {
        let failure = Failure::from(error);
        if failure.exit == Exit::Denied { Failure::usage(advice) } else { failure }
    })?;
    let port = settings
        .settings
        .iter()
        .find(|it| it.name == "s3-port")
        .and_then(|it| it.value.parse().ok());
    let member = aspen_command::members::addresses(client)
        .await?
        .pop()
        .and_then(|it| it.parse::<Url>().ok());
    let url =
        member.zip(port).and_then(|(mut url, port)| url.set_port(Some(port)).ok().map(|()| url));
    url.ok_or_else(|| {
        Failure::usage(format!(
            "{advice}, or open one with `aspen cluster settings set s3-port=9000`"
        ))
    })
}

impl OwnBucket {
    /// Creates an access key with the caller's rights. Without an `address`, the port comes from the cluster's
    /// settings. `authorities` are trusted beside the cluster's own, in PEM.
    #[net_task::boxed(?Send)]
    pub async fn open(
        client: &Client,
        address: Option<Url>,
        name: &str,
        authorities: &str,
    ) -> Result<Self, Failure> {
        let port = match address {
            Some(port) => port,
            None => own_port(client).await?,
        };
        let own = if port.scheme() == "https" {
            client.send(GetNodeAuthority {}).await?.certificate
        } else {
            None
        };
        let mut random = [0; 40];
        OsRng.fill_bytes(&mut random);
        let key = CreateS3Key::new(&random, String::new(), Vec::new());
        let credentials = Credentials::new(key.id.clone(), key.secret.expose().to_owned());
        let authorities = format!("{authorities}\n{}", own.unwrap_or_default());
        let bucket = Bucket::new(port, name, "us-east-1", credentials, &authorities)?;
        let key_id = key.id.clone();
        client.send(key).await?;
        Ok(Self { bucket, key_id })
    }

    /// Creates the bucket.
    pub async fn create(&self) -> Result<(), Failure> {
        self.put("", Bytes::new()).await
    }

    /// Writes an object.
    pub async fn put(&self, key: &str, body: Bytes) -> Result<(), Failure> {
        let parts = Parts { body: Some(body), ..Parts::default() };
        self.bucket.send(Method::Put, key, parts).await.map(drop)
    }

    /// Reads an object.
    pub async fn get(&self, key: &str) -> Result<Bytes, Failure> {
        Ok(self.bucket.send(Method::Get, key, Parts::default()).await?.into_body())
    }

    /// Deletes all objects, and the bucket.
    pub async fn remove(&self) -> Result<(), Failure> {
        let mut objects = self.bucket.list("");
        while let Some(object) = objects.next().await? {
            self.bucket.send(Method::Delete, &object.key, Parts::default()).await?;
        }
        self.bucket.send(Method::Delete, "", Parts::default()).await.map(drop)
    }

    /// Revokes the access key. The error has the command that does it later.
    pub async fn close(&self, client: &Client) -> Result<(), Failure> {
        let id = &self.key_id;
        let revoked = client.send(RevokeS3Key { id: id.clone() }).await;
        let left = |_| Failure::other(format!("an access key is left: aspen s3 key revoke {id}"));
        revoked.map(drop).map_err(left)
    }
}
