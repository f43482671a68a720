//! Topics, consumer groups and connections as objects of the console and the command line.

mod definitions;
mod group_lag;
mod groups;
mod rates;
mod reset;
mod reset_target;
mod send;
mod spec;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use phalanx_formats::format::thousands;
use phalanx_gateway::objects::{
    Change, Definition, Detail, Export, Footprint, Inputs, Kind, ObjectError, ObjectId, Outcome, Page, Query,
    Section,
};
use phalanx_gateway::test_message::SEND;
use phalanx_gateway::{Answer, Caller, Connections, Gateway as _, ObjectSource};

use self::rates::ProduceRates;
use crate::KafkaGateway;
use crate::connection::Session;
use crate::gateway::GatewayState;

pub(crate) const TOPIC: Kind = Kind::new("topic", "topic", "topics", Section::Topics).defined();
/// The kind of consumer groups. It is local to a node, because only the coordinator has groups.
pub(crate) const GROUP: Kind =
    Kind::new("consumer-group", "consumer group", "consumer groups", Section::ConsumerGroups).local();

/// Figures that are not read within this time are shown as unknown.
const FIGURES_WAIT_MAX: Duration = Duration::from_secs(3);

pub(crate) struct KafkaObjects {
    gateway: Arc<GatewayState>,
    rates: ProduceRates,
}

impl KafkaObjects {
    pub(crate) fn new(gateway: Arc<GatewayState>) -> Self {
        Self { gateway, rates: ProduceRates::default() }
    }

    /// A session for an operator's request. `None` if Kafka clients do not use this namespace.
    fn session(&self, caller: &Caller, namespace: &str) -> Option<Session> {
        (namespace == self.gateway.settings.namespace)
            .then(|| Session::of_operator(Arc::clone(&self.gateway), caller))
    }

    fn session_for(&self, caller: &Caller, id: &ObjectId) -> Result<Session, ObjectError> {
        self.session(caller, &id.namespace).ok_or_else(|| ObjectError::not_found(id))
    }
}

impl ObjectSource for KafkaObjects {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        if query.kind == Connections::KIND.name {
            return self.gateway.connections.list(caller, query);
        }
        let namespace = query.namespace.as_ref().unwrap_or(&self.gateway.settings.namespace);
        Box::pin(async move {
            match self.session(caller, namespace).filter(|_| query.parent.is_none()) {
                Some(session) if query.kind == GROUP.name => groups::list(&session, query).await,
                Some(session) if !query.only_trouble => topics::list(&session, &self.rates, query).await,
                _ => Ok(Page::new(Vec::new())),
            }
        })
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        if id.kind == Connections::KIND.name {
            return self.gateway.connections.describe(caller, id);
        }
        Box::pin(async move {
            let session = self.session_for(caller, id)?;
            if id.kind == GROUP.name {
                groups::describe(&session, id).await
            } else {
                topics::describe(&session, &self.rates, id).await
            }
        })
    }

    fn act<'a>(
        &'a self,
        caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        if id.kind == Connections::KIND.name {
            return self.gateway.connections.act(caller, id, action, inputs, is_preview);
        }
        Box::pin(async move {
            let session = self.session_for(caller, id)?;
            match action {
                "reset" if id.kind == GROUP.name => reset::run(&session, id, inputs, is_preview).await,
                "delete" if id.kind == GROUP.name => {
                    check_inputs(inputs, &[])?;
                    groups::delete(&session, id, is_preview).await
                }
                SEND if id.kind == TOPIC.name => send::run(&session, id, inputs, is_preview).await,
                "delete" => topics::delete(&session, id, inputs, is_preview).await,
                _ => Err(ObjectError::no_action(id, action)),
            }
        })
    }

    fn export<'a>(&'a self, caller: &'a Caller, namespace: &'a str) -> Answer<'a, Export> {
        Box::pin(async move {
            let Some(session) = self.session(caller, namespace) else { return Ok(Export::default()) };
            definitions::export(&session).await
        })
    }

    fn apply<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
        is_dry_run: bool,
    ) -> Answer<'a, Change> {
        Box::pin(async move {
            let Some(session) = self.session(caller, namespace).filter(|_| definition.kind == TOPIC.name)
            else {
                return Err(ObjectError::Invalid(format!(
                    "a file can define Kafka's topics only, in namespace {} (gateway.kafka.namespace)",
                    self.gateway.settings.namespace
                )));
            };
            definitions::apply(&session, definition, is_dry_run).await
        })
    }

    fn footprint<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
    ) -> Answer<'a, Footprint> {
        Box::pin(async move {
            let Some(session) = self.session(caller, namespace) else { return Ok(Footprint::default()) };
            definitions::footprint(&session, definition).await
        })
    }

    fn remove<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, ()> {
        Box::pin(async move { self.act(caller, id, "delete", &Inputs::new(), false).await.map(drop) })
    }
}

fn id_of(session: &Session, kind: &Kind, name: &str) -> ObjectId {
    ObjectId::new(KafkaGateway::NAME, kind.name, &session.gateway.settings.namespace, name)
}

/// Rejects unknown inputs, so that a mistyped `topic` does not widen a change to all topics.
fn check_inputs(inputs: &Inputs, known: &[&str]) -> Result<(), ObjectError> {
    match inputs.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(ObjectError::Invalid(format!("this action takes no {key:?}"))),
        None => Ok(()),
    }
}

/// Formats a count with its noun, such as `1 record` or `4,990 records`.
fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", thousands(count), if count == 1 { "" } else { "s" })
}
