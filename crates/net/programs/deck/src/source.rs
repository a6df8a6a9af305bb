//! Where the deck gets its data, and how often.

use std::future::pending;
use std::pin::Pin;

use net_daemons::DaemonInfo;
use net_host::activity::Overview;
use net_redex::Report;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::limits::{
    ASK_INTERVAL, DETAIL_INTERVAL, LIST_PAUSE_FACTOR, LIST_TIME, MAX_WAITING_REPLIES,
};
use crate::{Detail, Id, List, Model, Query, Request};

/// The mesh behind the deck. Errors are texts for people.
pub trait Source {
    /// The mesh now.
    fn overview(&self) -> impl Future<Output = Result<Overview, String>>;
    /// A daemon in detail.
    fn daemon(&self, name: &str) -> impl Future<Output = Result<DaemonInfo, String>>;
    /// A log by its id, with its replicas.
    fn log(&self, id: &str) -> impl Future<Output = Result<Report, String>>;
    /// Sends what a daemon said last, and then what it says, as [`Detail::Said`].
    fn follow(
        &self,
        daemon: &str,
        said: Sender<Detail>,
    ) -> impl Future<Output = Result<(), String>>;
    /// The rows of a tab that the overview does not fill.
    fn list(&self, query: &Query) -> impl Future<Output = Result<List, String>>;
    /// Previews or performs an operation. Returns lines for people.
    fn operate(&self, request: &Request) -> impl Future<Output = Result<Vec<String>, String>>;
}

/// Answers about one subject. Another subject cancels the work, and drops the answers that wait.
struct Feed<'s, K, T> {
    subject: Option<K>,
    work: Pin<Box<dyn Future<Output = ()> + 's>>,
    answers: Receiver<T>,
}

impl<K, T> Default for Feed<'_, K, T> {
    fn default() -> Self {
        Self { subject: None, work: Box::pin(pending()), answers: channel(1).1 }
    }
}

impl<'s, K: Clone + PartialEq, T> Feed<'s, K, T> {
    fn follow<W: Future<Output = ()> + 's>(
        &mut self,
        subject: Option<K>,
        start: impl FnOnce(K, Sender<T>) -> W,
    ) {
        if subject != self.subject {
            *self = subject.clone().map_or_else(Self::default, |of| {
                let (tell, answers) = channel(MAX_WAITING_REPLIES);
                Self { subject, work: Box::pin(start(of, tell)), answers }
            });
        }
    }

    async fn next(&mut self) -> T {
        loop {
            tokio::select! {
                Some(answer) = self.answers.recv() => return answer,
                () = &mut self.work => self.work = Box::pin(pending()),
            }
        }
    }
}

/// All questions that are open.
#[derive(Default)]
pub(crate) struct Feeds<'s> {
    mesh: Feed<'s, (), Result<Overview, String>>,
    page: Feed<'s, Id, Detail>,
    list: Feed<'s, Query, Result<List, String>>,
    dialog: Feed<'s, Request, Result<Vec<String>, String>>,
}

impl<'s> Feeds<'s> {
    /// Asks for the data that the model needs now, and gives it the next answer. Safe to cancel.
    pub(crate) async fn advance(&mut self, source: &'s impl Source, model: &mut Model) {
        self.mesh.follow(Some(()), |(), tell| watch_mesh(source, tell));
        self.page.follow(model.open().cloned(), |of, tell| async move {
            tokio::join!(watch_page(source, &of, &tell), follow_daemon(source, &of, &tell));
        });
        self.list.follow(model.query(), |query, tell| watch_list(source, query, tell));
        self.dialog.follow(model.request(), |request, tell| async move {
            // The receiver outlives this work.
            let _ = tell.send(source.operate(&request).await).await;
        });
        tokio::select! {
            answer = self.mesh.next() => model.update(net_clock::now().0, answer),
            detail = self.page.next() => model.learn(detail),
            list = self.list.next() => model.fill(list),
            answer = self.dialog.next() => model.answer(answer),
        }
    }
}

async fn watch_mesh(source: &impl Source, tell: Sender<Result<Overview, String>>) {
    let mut begun = Instant::now();
    while tell.send(source.overview().await).await.is_ok() {
        sleep_until(begun + ASK_INTERVAL).await;
        begun = Instant::now();
    }
}

async fn watch_page(source: &impl Source, of: &Id, tell: &Sender<Detail>) {
    loop {
        let answer = match of {
            Id::Daemon(name) => source.daemon(name).await.map(Detail::Daemon),
            Id::Log(id) => source.log(id).await.map(Detail::Log),
            // Their lists have all of it.
            Id::Node(_) | Id::Action(..) | Id::Failure(..) | Id::Entry(_) => return,
        };
        if tell.send(answer.unwrap_or_else(Detail::Fault)).await.is_err() {
            return;
        }
        sleep(DETAIL_INTERVAL).await;
    }
}

async fn follow_daemon(source: &impl Source, of: &Id, tell: &Sender<Detail>) {
    let Id::Daemon(name) = of else { return };
    while let Err(fault) = source.follow(name, tell.clone()).await
        && tell.send(Detail::Fault(fault)).await.is_ok()
    {
        sleep(DETAIL_INTERVAL).await;
    }
}

async fn watch_list(source: &impl Source, query: Query, tell: Sender<Result<List, String>>) {
    loop {
        let begun = Instant::now();
        let late = |_| Err(format!("no answer within {} s", LIST_TIME.as_secs()));
        let list = timeout(LIST_TIME, source.list(&query)).await.unwrap_or_else(late);
        let factor = if list.is_ok() { LIST_PAUSE_FACTOR } else { 0 };
        if tell.send(list).await.is_err() {
            return;
        }
        sleep(DETAIL_INTERVAL.max(begun.elapsed() * factor)).await;
    }
}
