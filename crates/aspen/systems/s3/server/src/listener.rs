//! The listener of the S3 API: HTTP/1.1, with the bucket in the path or in the host name.

use std::io;
use std::sync::Arc;

use aspen_transfers::Transfers;
use net_blobs::Blobs;
use net_listener::{Acceptor, Listener, Stop, http_settings, serve_requests};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::S3ServiceBuilder;

use crate::access::Access;
use crate::catalog::Catalog;
use crate::limits::MAX_S3_DOCUMENT_BYTES;
use crate::middleware::Middleware;
use crate::names::Names;
use crate::node_chooser::NodeChooser;
use crate::service::Objects;

/// Serves S3. Rows are in the store, and bytes in the blobs.
pub(crate) struct S3Listener {
    pub(crate) catalog: Catalog,
    pub(crate) blobs: Blobs,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) names: Names,
    pub(crate) has_tls: bool,
}

impl Listener for S3Listener {
    const NAME: &'static str = "s3";

    async fn serve(self, listener: Acceptor, stop: Stop) -> io::Result<()> {
        let objects = Objects {
            catalog: self.catalog.clone(),
            gate: Arc::new(NodeChooser::new(self.blobs).await),
            transfers: self.transfers,
            has_tls: self.has_tls,
        };
        let mut builder = S3ServiceBuilder::new(objects.clone());
        let mut limits = S3Config::default();
        limits.xml_max_body_size = MAX_S3_DOCUMENT_BYTES;
        // `Middleware` checks the dates of signatures.
        limits.presigned_url_max_skew_time_secs = u32::MAX;
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(limits))));
        builder.set_host(self.names.clone());
        builder.set_auth(Access(self.catalog.clone()));
        builder.set_access(Access(self.catalog));
        let front = Arc::new(Middleware::new(builder.build(), objects, self.names, self.has_tls));
        let answer = move |request| {
            let front = front.clone();
            async move { front.answer(request).await }
        };
        serve_requests(listener, http_settings().http1_only(), answer, stop).await;
        Ok(())
    }
}
