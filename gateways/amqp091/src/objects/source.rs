//! Dispatches each object request to its virtual host and kind.

use phalanx_gateway::objects::{
    Change, Definition, Detail, Export, Footprint, Inputs, Object, ObjectError, ObjectId, Outcome, Page,
    Problem, Query, Severity,
};
use phalanx_gateway::relay::FailureReasons;
use phalanx_gateway::test_message::SEND;
use phalanx_gateway::{Answer, Caller, Connections, ObjectSource};

use super::{
    BINDING, DEAD_LETTER_QUEUE, DELETE, EXCHANGE, OPERATOR_POLICY, POLICY, QUEUE, Result, VHOST, bindings,
    exchanges, export, hosts, policies, queues, route, send,
};
use crate::AmqpGateway;
use crate::topology::{Session, host_name, namespace_of};

pub(crate) struct AmqpObjects {
    gateway: AmqpGateway,
    connections: Connections,
}

impl ObjectSource for AmqpObjects {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        if is_connection(&query.kind) {
            return self.connections.list(caller, query);
        }
        Box::pin(async move {
            let is_relayed = matches!(query.kind.as_str(), QUEUE | EXCHANGE);
            let is_never_troubled = query.only_trouble && query.kind != POLICY && !is_relayed;
            if is_never_troubled || (query.parent.is_some() && query.kind != BINDING) {
                return Ok(Page::default());
            }
            let mut objects = Vec::new();
            for session in self.sessions(caller, query.namespace.as_deref()).await? {
                let failures =
                    if is_relayed { session.relay_failures().await? } else { FailureReasons::default() };
                // What else is wrong with a queue is in its native condition.
                if query.only_trouble && is_relayed && failures.is_empty() {
                    continue;
                }
                let mut found = objects_in(&session, query).await?;
                found.iter_mut().for_each(|object| add_failure(object, &failures));
                objects.extend(found.into_iter().filter(|object| query.matches(object)));
            }
            Ok(query.page(objects))
        })
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        if is_connection(&id.kind) {
            return self.connections.describe(caller, id);
        }
        Box::pin(async move {
            let session = &self.session_of(caller, id).await?;
            let mut detail = match id.kind.as_str() {
                VHOST => hosts::describe(session, id),
                POLICY | OPERATOR_POLICY => policies::describe(session, id).await,
                EXCHANGE => exchanges::describe(session, id).await,
                QUEUE => queues::describe(session, id).await,
                BINDING => bindings::describe(session, id).await,
                _ => {
                    let found = queues::of_dead_letters(session).await?.into_iter().find(|one| one.id == *id);
                    found.map(Detail::new).ok_or_else(|| ObjectError::not_found(id))
                }
            }?;
            let failures = session.relay_failures().await?;
            add_failure(&mut detail.object, &failures);
            Ok(detail)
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
        if is_connection(&id.kind) {
            return self.connections.act(caller, id, action, inputs, is_preview);
        }
        Box::pin(async move {
            let session = &self.session_of(caller, id).await?;
            let (what, edges) = match (id.kind.as_str(), action) {
                (EXCHANGE, route::ACTION) => return route::run(session, id, inputs).await,
                (EXCHANGE, SEND) => return send::run(&self.gateway, session, id, inputs, is_preview).await,
                (_, DELETE) if !inputs.is_empty() => {
                    return Err(ObjectError::Invalid(format!("{DELETE} takes no inputs")));
                }
                (EXCHANGE, DELETE) => exchanges::plan_deletion(session, id).await?,
                (BINDING, DELETE) => bindings::plan_deletion(session, id).await?,
                _ => return Err(ObjectError::no_action(id, action)),
            };
            if !is_preview {
                self.remove(caller, id).await?;
            }
            let verb = if is_preview { "Would delete" } else { "Deleted" };
            Ok(edges.into_iter().fold(Outcome::new(format!("{verb} {what}.")), Outcome::with_edge))
        })
    }

    fn export<'a>(&'a self, caller: &'a Caller, namespace: &'a str) -> Answer<'a, Export> {
        Box::pin(async move {
            match self.sessions(caller, Some(namespace)).await?.pop() {
                Some(session) => export::all_of(&session).await,
                None => Ok(Export::default()),
            }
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
            let topology = self.gateway.topology();
            let host = host_name(namespace);
            if definition.kind == VHOST {
                return hosts::apply(topology, caller, host, definition, is_dry_run).await;
            }
            let (session, _planned) = match self.sessions(caller, Some(namespace)).await?.pop() {
                Some(session) => (session, None),
                // A file that was exported from `/` names no virtual host, and may be applied to any.
                None if is_dry_run => topology
                    .open_planned(caller, host)
                    .await
                    .map(|(session, guard)| (session, Some(guard)))?,
                None => (topology.open_or_create(caller, host).await?, None),
            };
            match definition.kind.as_str() {
                POLICY | OPERATOR_POLICY => policies::apply(&session, definition, is_dry_run).await,
                EXCHANGE => exchanges::apply(&session, definition, is_dry_run).await,
                QUEUE => queues::apply(&session, definition, is_dry_run).await,
                BINDING => bindings::apply(&session, definition, is_dry_run).await,
                kind => Err(ObjectError::Invalid(format!("a file cannot define objects of the kind {kind}"))),
            }
        })
    }

    fn footprint<'a>(
        &'a self,
        caller: &'a Caller,
        namespace: &'a str,
        definition: &'a Definition,
    ) -> Answer<'a, Footprint> {
        Box::pin(async move {
            match definition.kind.as_str() {
                QUEUE => {}
                POLICY | OPERATOR_POLICY => return Ok(policies::footprint(definition)),
                _ => return Ok(Footprint::default()),
            }
            if let Some(session) = self.sessions(caller, Some(namespace)).await?.pop() {
                return queues::footprint(&session, definition).await;
            }
            let topology = self.gateway.topology();
            let (session, _planned) = topology.open_planned(caller, host_name(namespace)).await?;
            queues::footprint(&session, definition).await
        })
    }

    fn remove<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, ()> {
        Box::pin(async move {
            let session = &self.session_of(caller, id).await?;
            match id.kind.as_str() {
                VHOST => hosts::remove(&self.gateway, caller, session, id).await,
                POLICY | OPERATOR_POLICY => policies::remove(session, id).await,
                EXCHANGE => Ok(session.exchanges().delete(&id.name, false).await?),
                QUEUE => Ok(session.queues().delete(&id.name, false, false).await.map(drop)?),
                BINDING => bindings::remove(session, id).await,
                _ => Err(ObjectError::no_action(id, DELETE)),
            }
        })
    }

    fn answer_peer(&self, caller_name: &str, question: &[u8]) -> Option<Vec<u8>> {
        self.gateway.answer_peer(caller_name, question)
    }
}

impl AmqpObjects {
    pub(crate) fn new(gateway: AmqpGateway) -> Self {
        Self { connections: gateway.state().connections.clone(), gateway }
    }

    /// Opens a session in the virtual host of `namespace` if one is given, or else in all that the caller may
    /// see.
    async fn sessions(&self, caller: &Caller, namespace: Option<&str>) -> Result<Vec<Session>> {
        let is_wanted = |host: &str| namespace.is_none_or(|namespace| namespace == namespace_of(host));
        Ok(self.gateway.topology().open_each(caller, &is_wanted).await?)
    }

    async fn session_of(&self, caller: &Caller, id: &ObjectId) -> Result<Session> {
        self.sessions(caller, Some(&id.namespace)).await?.pop().ok_or_else(|| ObjectError::not_found(id))
    }
}

async fn objects_in(session: &Session, query: &Query) -> Result<Vec<Object>> {
    match query.kind.as_str() {
        QUEUE => queues::list(session, query).await,
        DEAD_LETTER_QUEUE => queues::of_dead_letters(session).await,
        _ if query.stored.is_some() => Ok(Vec::new()),
        VHOST => Ok(vec![hosts::object(session)]),
        EXCHANGE => exchanges::list(session, query).await,
        BINDING => bindings::list(session).await,
        kind => policies::list(session, kind).await,
    }
}

fn add_failure(object: &mut Object, failures: &FailureReasons) {
    if let Some(reason) = failures.get(&format!("{}/{}", object.id.kind, object.id.name)) {
        let what = if object.id.kind == QUEUE { "dead letters" } else { "delayed messages" };
        object.trouble =
            Some(Problem::new(Severity::Stalled, format!("cannot pass on its {what}: {reason}")));
    }
}

fn is_connection(kind: &str) -> bool {
    kind == Connections::KIND.name || kind == Connections::CHANNEL_KIND.name
}
