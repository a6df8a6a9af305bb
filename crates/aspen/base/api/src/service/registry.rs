//! The registry of a node's services: dispatches each request to its service.

use core::future::ready;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use thiserror::Error;

use super::routes::Route;
use super::{BoxFuture, Family, Guard, Origin, RequestTimes, RouteCounts, Service, Tier};
use crate::cluster::{Done, HealthReason};
use crate::frame::{EncodedReply, unreadable_answer};
use crate::number::{FAMILY_REQUESTS, family};
use crate::{ApiError, ErrorCode, Kind, Number, Request, RequestFrame, RequestId, Response};

/// Why services cannot be together on one node: a defect of the program.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// Two services claim one family.
    #[error("family {number} belongs to {first} and to {second}")]
    FamilyTaken {
        /// The family.
        number: u16,
        /// The service that has it.
        first: &'static str,
        /// The service that wants it.
        second: &'static str,
    },
    /// Two services have one name.
    #[error("two services are called {0}")]
    NameTaken(&'static str),
    /// A service's family is not one of its tier.
    #[error("{name} cannot have family {number}: 900 to 999 are for plugins, and for them alone")]
    WrongTier {
        /// The service.
        name: &'static str,
        /// The family.
        number: u16,
    },
    /// A service has a route outside its family, or two for one number.
    #[error("{name} cannot serve request {number}: it is another's, or served twice")]
    WrongRoute {
        /// The service.
        name: &'static str,
        /// The request.
        number: Number,
    },
}

struct Entry {
    family: Family,
    service: Arc<dyn Service>,
    /// By position in the family.
    routes: [Option<Route>; FAMILY_REQUESTS as usize],
}

/// The services of a node by family. It does not change once it is built.
pub struct Registry {
    guard: Arc<dyn Guard>,
    times: Arc<RequestTimes>,
    by_family: BTreeMap<u16, Entry>,
    /// Families in the order of start.
    order: Vec<u16>,
}

impl Registry {
    /// No services yet; `guard` decides about every request.
    pub fn new(guard: Arc<dyn Guard>) -> Self {
        let times = Arc::default();
        Self { guard, times, by_family: BTreeMap::new(), order: Vec::new() }
    }

    /// Adds a service. Services of one tier start in the order in which they are added.
    pub fn with(self, service: impl Service) -> Result<Self, RegistryError> {
        self.with_shared(Arc::new(service))
    }

    /// The same for a service that others may hold.
    pub fn with_shared(mut self, service: Arc<dyn Service>) -> Result<Self, RegistryError> {
        let family = service.family();
        let Family { number, name, tier } = family;
        let is_for_plugins = (family::FIRST_PLUGIN..=family::LAST_PLUGIN).contains(&number);
        if is_for_plugins != (tier == Tier::Plugin) || number > family::LAST_PLUGIN {
            return Err(RegistryError::WrongTier { name, number });
        }
        if let Some(taken) = self.by_family.get(&number) {
            let first = taken.family.name;
            return Err(RegistryError::FamilyTaken { number, first, second: name });
        }
        if self.by_family.values().any(|other| other.family.name == name) {
            return Err(RegistryError::NameTaken(name));
        }
        let mut routes = [const { None }; FAMILY_REQUESTS as usize];
        for route in service.clone().routes().all {
            let number = route.number;
            let slot = &mut routes[usize::from(number.index())];
            if number.family() != family.number || slot.is_some() {
                return Err(RegistryError::WrongRoute { name, number });
            }
            *slot = Some(route);
        }
        self.by_family.insert(number, Entry { family, service, routes });
        let at = self.order.partition_point(|other| self.by_family[other].family.tier <= tier);
        self.order.insert(at, number);
        Ok(self)
    }

    /// The services, in the order of start.
    pub fn families(&self) -> impl Iterator<Item = Family> {
        self.in_order().map(|entry| entry.family)
    }

    fn in_order(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.order.iter().map(|number| &self.by_family[number])
    }

    /// Starts every service. After an error, the caller must stop the services that have started.
    pub async fn start(&self) -> Result<(), ApiError> {
        for entry in self.in_order() {
            entry.service.start().await?;
        }
        Ok(())
    }

    /// Stops every service, the last one first, each within a time.
    pub async fn stop(&self, within: Duration) {
        for entry in self.in_order().rev() {
            entry.service.stop(within).await;
        }
    }

    /// What keeps services from working well, with the service's name.
    pub fn health_problems(&self) -> Vec<HealthReason> {
        let named = |entry: &Entry| {
            let name = entry.family.name;
            entry.service.health_problems().into_iter().map(
                move |HealthReason { prevents, text }| HealthReason {
                    prevents,
                    text: format!("{name}: {text}"),
                },
            )
        };
        self.in_order().flat_map(named).collect()
    }

    /// What services measure themselves.
    pub fn collectors(&self) -> Vec<Box<dyn prometheus::core::Collector>> {
        self.in_order().flat_map(|entry| entry.service.collectors()).collect()
    }

    /// How often each request was asked.
    pub fn counts(&self) -> impl Iterator<Item = &RouteCounts> {
        self.in_order().flat_map(|entry| entry.routes.iter().flatten()).map(|route| &*route.counts)
    }

    /// How long requests took that were carried out.
    pub fn times(&self) -> &RequestTimes {
        &self.times
    }

    /// Carries out the request in a frame and gives the frame of its response.
    pub fn dispatch(&self, origin: Origin, body: Bytes) -> BoxFuture<'static, Bytes> {
        let frame = match RequestFrame::decode(body) {
            Ok(frame) => frame,
            Err(error) => return self.refuse(error.into()),
        };
        match self.route(frame.number) {
            Ok(route) => route.run(&self.guard, &self.times, origin, frame),
            Err(error) => self.refuse(error),
        }
    }

    fn route(&self, number: Number) -> Result<&Route, ApiError> {
        let missing = || family::provider(number.family());
        let text = match self.by_family.get(&number.family()) {
            None => format!("this node does not serve request {number}, as {} does", missing()),
            Some(entry) => match &entry.routes[usize::from(number.index())] {
                Some(route) => return Ok(route),
                None => format!("{} of this version does not know request {number}", missing()),
            },
        };
        Err(ApiError::new(ErrorCode::Unsupported, text))
    }

    fn refuse(&self, error: ApiError) -> BoxFuture<'static, Bytes> {
        let response = Response::<Done> { applied: self.guard.applied(), result: Err(error) };
        Box::pin(ready(response.encode()))
    }
}

/// The services of a node as a listener sees them.
#[derive(Clone)]
pub struct Services {
    registry: Arc<Registry>,
    origin: Origin,
}

impl Services {
    /// The services for callers of one origin.
    pub fn new(registry: Arc<Registry>, origin: Origin) -> Self {
        Self { registry, origin }
    }

    /// The same services for callers of another origin.
    #[must_use]
    pub fn of(&self, origin: Origin) -> Self {
        Self { registry: self.registry.clone(), origin }
    }

    /// The health problems of all services, each with the service's name.
    pub fn health_problems(&self) -> Vec<HealthReason> {
        self.registry.health_problems()
    }

    /// Carries out one request. `token` is the capability token that the foreign credentials of the
    /// caller stand for.
    pub async fn call<R: Request>(
        &self,
        token: Option<&Bytes>,
        request: R,
    ) -> Result<R::Reply, ApiError> {
        self.ask(token, &request).await
    }

    /// The same for a request that the caller may need again. What only the leader answers is passed on to it.
    /// The answer to a change comes once this node has applied it too, so that its next stale read sees it.
    pub async fn ask<R: Request>(
        &self,
        token: Option<&Bytes>,
        request: &R,
    ) -> Result<R::Reply, ApiError> {
        request.check()?;
        let frame = RequestFrame::of(request, RequestId::NONE, token);
        self.send(request.kind(), frame).await?.decode()
    }

    /// Boxed and without the type of the request, so that it is compiled once.
    fn send(&self, kind: Kind, frame: Bytes) -> BoxFuture<'_, Result<EncodedReply, ApiError>> {
        let read = |answer| {
            let response = Response::<EncodedReply>::decode(answer);
            response.map_err(|error| unreadable_answer(&error))
        };
        Box::pin(async move {
            let answer = read(self.registry.dispatch(self.origin, frame.clone()).await)?.result;
            let guard = &self.registry.guard;
            let passed_on = match &answer {
                Err(error) if error.code == ErrorCode::NotLeader => guard.pass_on(&frame),
                _ => None,
            };
            let Some(passed_on) = passed_on else { return answer };
            let response = read(passed_on.await)?;
            if response.result.is_ok() && kind.is_change() {
                guard.reached(response.applied).await;
            }
            response.result
        })
    }
}

/// The services of a node as its own systems see them: with all rights. Clones are handles of the same
/// services.
///
/// It holds the registry weakly, since the registry holds the systems.
#[derive(Clone, Debug, Default)]
pub struct Others(Arc<OnceLock<Weak<Registry>>>);

impl Others {
    /// Names the services, once all exist.
    pub fn set(&self, services: &Services) {
        let is_first = self.0.set(Arc::downgrade(&services.registry)).is_ok();
        debug_assert!(is_first, "the services of a node do not change");
    }

    /// The services; none while the node starts or stops.
    pub fn families(&self) -> Vec<Family> {
        let registry = self.0.get().and_then(Weak::upgrade);
        registry.map(|registry| registry.families().collect()).unwrap_or_default()
    }

    /// Carries out one request like [`Services::ask`]. It has no request id, and another member answers it
    /// within 30 seconds. `SERVICE_UNAVAILABLE` while the node starts or stops.
    pub async fn ask<R: Request>(&self, request: &R) -> Result<R::Reply, ApiError> {
        self.services()?.ask(None, request).await
    }

    /// Like [`Others::ask`], but the request uses the quotas of the [current](crate::team::current) team, also
    /// if the leader answers it.
    pub async fn ask_for_team<R: Request>(&self, request: &R) -> Result<R::Reply, ApiError> {
        request.check()?;
        let frame = RequestFrame::passed_on(request, RequestId::NONE);
        self.services()?.send(request.kind(), frame).await?.decode()
    }

    fn services(&self) -> Result<Services, ApiError> {
        let absent = || ApiError::new(ErrorCode::ServiceUnavailable, "the node starts or stops");
        let registry = self.0.get().and_then(Weak::upgrade).ok_or_else(absent)?;
        Ok(Services::new(registry, Origin::Process))
    }
}
