//! [`Site`]: the handles that a system gets from its node, such as the store, blobs, the mesh and a data
//! folder.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::service::{BoxFuture, Caller, Member, Origin, Others};
use aspen_api::{ApiError, Lineage, RequestId};
use aspen_auth::Verified;
use aspen_kv::export::FrozenRows;
use aspen_table::{AnyStore, Transactor, Txn};
use bytes::Bytes;
use net_blobs::Blobs;
use net_disk::DiskQuotas;
use net_node::MeshNode;
use net_redex::Logs;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;

use crate::{Shareables, Tables};

/// Signs a statement with the node's key, under a domain.
pub type Signer = Arc<dyn Fn(&'static [u8], &[u8]) -> [u8; 64] + Send + Sync>;

/// Checks a capability token that a caller shows, also on a node that needs no tokens for its requests.
/// `UNAUTHORIZED` if it is not valid, or was revoked.
pub type TokenCheck =
    Arc<dyn Fn(Origin, Bytes) -> BoxFuture<'static, Result<Verified, ApiError>> + Send + Sync>;

/// Gives all rows of the store at its newest revision.
pub type Freezer =
    Arc<dyn Fn() -> BoxFuture<'static, Result<Arc<dyn FrozenRows>, ApiError>> + Send + Sync>;

/// Which callers of a listener need a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenPolicy {
    /// The node checks no tokens, and every caller may do everything.
    Ignored,
    /// A token limits its caller. A caller without one may do everything.
    Optional,
    /// Every caller needs a token.
    Required,
}

impl TokenPolicy {
    /// The policy of a listener at `host`, if this is the policy for callers on the node's machine. `None` if
    /// other machines reach the listener and the node checks no tokens: a listener without credentials of its
    /// own must not open then.
    pub fn at(self, host: IpAddr) -> Option<Self> {
        match (self, host.is_loopback()) {
            (_, true) => Some(self),
            (Self::Ignored, false) => None,
            (Self::Optional | Self::Required, false) => Some(Self::Required),
        }
    }
}

/// How the node's ports listen, unless a listener has settings of its own.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// The address of the HTTP port.
    pub host: IpAddr,
    /// Whether the node has a certificate for TLS.
    pub has_tls: bool,
    /// Which callers on the node's machine need a token.
    pub tokens: TokenPolicy,
}

/// A node as its systems see it. Clones are handles of the same node.
#[derive(Clone)]
pub struct Site {
    /// The replicated store.
    pub store: AnyStore,
    /// The same store for foreign code, such as plugins. It refuses writes of the rows that give rights.
    pub guarded_store: AnyStore,
    /// The same store for a backup.
    pub freeze_rows: Freezer,
    /// The blobs that the members store for each other. They answer once the node has started.
    pub blobs: Blobs,
    /// The logs as this member stores them, once it has opened them.
    pub logs: Arc<SetOnce<Logs>>,
    /// The disk quotas of this node's disk. Count the files of a team in an account, so that they stay within
    /// its quota.
    pub disk_quotas: DiskQuotas,
    /// A runtime with several threads, beside the thread of consensus and the mesh. Listeners and
    /// [`Part::work`](crate::Part::work) run on it. Requests from the mesh do not: spawn their long work here.
    pub pool: Handle,
    /// How the node's ports listen.
    pub ports: Ports,
    /// The tables of all parts.
    pub tables: Tables,
    /// The kinds of things that other clusters can follow.
    pub shareables: Shareables,
    /// The services of all systems. They answer once the node has started.
    pub others: Others,
    /// The node in the mesh.
    pub mesh: MeshNode,
    /// The data folder. Each system has a folder of its own in it. It may be encrypted, so write the data of
    /// users there only with [`encryption::write`](crate::encryption::write).
    pub folder: PathBuf,
    /// The folder for plain files that other programs read. It may be empty after a restart.
    pub cache_folder: PathBuf,
    /// The node in its cluster.
    pub member: Arc<dyn Member>,
    /// Signs with the node's key.
    pub sign: Signer,
    /// Checks tokens for systems with rights of their own.
    pub check_token: TokenCheck,
}

impl Site {
    /// Begins transactions on the store. They refuse to enlarge rows while the disks are almost full.
    pub fn transactor(&self) -> Transactor {
        Transactor::new(self.store.clone()).on(self.member.clone())
    }

    /// Carries out a request in one transaction, at most once for its id: see [`Transactor::once`].
    pub async fn update<T, F>(
        &self,
        id: Option<RequestId>,
        body: impl FnMut(Txn) -> F,
    ) -> Result<T, ApiError>
    where
        T: Wire,
        F: Future<Output = Result<T, ApiError>>,
    {
        self.transactor().once(id, body).await
    }

    /// The lineage of a credential that a caller creates now: see [`aspen_table::Table::credentials`].
    /// `UNAUTHORIZED` if the caller shows an invalid token.
    #[net_task::boxed]
    pub async fn lineage(&self, caller: &Caller) -> Result<Lineage, ApiError> {
        let token = match &caller.token {
            Some(token) => Some((self.check_token)(caller.origin, token.0.clone()).await?),
            None => None,
        };
        let own = aspen_auth::lineage_of(token.as_ref(), caller.origin, self.mesh.entity_id());
        Ok(own.derive(self.member.latest_wall()))
    }

    /// Runs `work` whenever this node begins to lead, with the term in which it does, and drops the work when
    /// that ends. Never returns.
    ///
    /// Another node may already lead while the work ends. Compare the rows that you read in each transaction.
    pub async fn while_leading<F>(&self, work: impl Fn(u64) -> F + Send + Sync)
    where
        F: Future<Output = ()> + Send,
    {
        let mut leads = None;
        loop {
            let mut change = self.member.leadership(leads);
            leads = match leads {
                None => change.await,
                Some(term) => tokio::select! {
                    leads = &mut change => leads,
                    () = work(term) => change.await,
                },
            };
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Mutex;

    use aspen_api::{LogTime, MemberId, UnixMillis};
    use tokio::sync::watch;

    use super::*;
    use crate::testing::site;

    /// Leads in the term that the test sets.
    struct Leads(watch::Sender<Option<u64>>);

    impl Member for Leads {
        fn id(&self) -> MemberId {
            MemberId(1)
        }

        fn leader_id(&self) -> Option<MemberId> {
            self.0.borrow().map(|_| self.id())
        }

        fn log_time(&self) -> LogTime {
            LogTime(1)
        }

        fn wall(&self) -> UnixMillis {
            UnixMillis(self.log_time().0)
        }

        fn leadership(&self, known: Option<u64>) -> BoxFuture<'static, Option<u64>> {
            let mut term = self.0.subscribe();
            Box::pin(async move { *term.wait_for(|term| *term != known).await.unwrap() })
        }
    }

    #[test]
    fn only_callers_of_this_machine_may_do_without_tokens() {
        use TokenPolicy::{Ignored, Optional, Required};
        let at = |ip: &str| [Ignored, Optional, Required].map(|own| own.at(ip.parse().unwrap()));
        assert_eq!(at("127.0.0.1"), [Some(Ignored), Some(Optional), Some(Required)]);
        assert_eq!(at("0.0.0.0"), [None, Some(Required), Some(Required)]);
    }

    /// Says when work ends.
    struct Work<'l>(u64, &'l Mutex<Vec<String>>);

    impl Drop for Work<'_> {
        fn drop(&mut self) {
            self.1.lock().unwrap().push(format!("end {}", self.0));
        }
    }

    #[tokio::test]
    async fn work_runs_once_in_each_term_and_ends_with_it() {
        let leads = Arc::new(Leads(watch::Sender::new(None)));
        let site = site(
            aspen_kv::Store(Arc::new(aspen_kv::MemoryStore::new())),
            tempfile::tempdir().unwrap(),
        )
        .await
        .unwrap();
        let site = Site { member: leads.clone(), ..site };
        let log = Mutex::default();
        let work = async |term| {
            let _work = Work(term, &log);
            log.lock().unwrap().push(format!("begin {term}"));
            // The work of an odd term never ends by itself.
            if term % 2 == 1 {
                std::future::pending::<()>().await;
            }
        };
        let test = async {
            for term in [None, Some(1), Some(2), None, Some(3), None] {
                leads.0.send_replace(term);
                for _ in 0..10 {
                    tokio::task::yield_now().await;
                }
            }
        };
        tokio::select! {
            () = site.while_leading(work) => {}
            () = test => {}
        }
        let expected = ["begin 1", "end 1", "begin 2", "end 2", "begin 3", "end 3"];
        assert_eq!(*log.lock().unwrap(), expected);
    }
}
