//! A gateway for a protocol that does not exist, so the console cannot know anything of it.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use phalanx_gateway::objects::{
    Action, Detail, Edge, Field, Input, Inputs, Kind, Object, ObjectError, ObjectId, Outcome, Page, Problem,
    Query, Section, Severity, Stored, Table, Value,
};
use phalanx_gateway::{Answer, Caller, Gateway, GatewayContext, ListenerSpec, ObjectSource, Transport};

/// Stands wherever a client could choose the text.
pub const CLIENT_TEXT: &str = "\"><x-tag>\u{202e}\x1b";

#[derive(Default)]
pub struct FerryGateway {
    preview_count: AtomicU64,
}

impl Gateway for FerryGateway {
    const NAME: &'static str = "ferry";
    const SYSTEM: &'static str = "Ferry";
    const LISTENERS: &'static [ListenerSpec] = &[ListenerSpec {
        key: "gateway.ferry.listen",
        transport: Transport::Tcp,
        title: "Ferry",
        dev_port: 0,
        dev_hint: "",
    }];
    const KINDS: &'static [Kind] = &[
        Kind::new("topic", "topic", "topics", Section::Topics),
        Kind::new("subscription", "subscription", "subscriptions", Section::Subscriptions),
        Kind::new("router", "router", "routers", Section::Routing),
        Kind::new("group", "group", "groups", Section::ConsumerGroups),
        Kind::new("connection", "connection", "connections", Section::Connections),
        Kind::new("session", "session", "sessions", Section::Sessions),
    ];
    type Config = ();

    fn start((): (), context: GatewayContext) -> BoxFuture<'static, ()> {
        context.objects.serve(Arc::new(Self::default()));
        Box::pin(context.shutdown.cancelled_owned())
    }
}

fn id(kind: &str, name: &str) -> ObjectId {
    ObjectId::new("ferry", kind, "default", name)
}

fn objects() -> Vec<Object> {
    vec![
        Object::new(id("topic", "news")).with_alias("arn:ferry:eu:news"),
        Object::new(id("topic", "weather")),
        Object::new(id("subscription", "archive")).with_parent(id("topic", "news")),
        Object::new(id("router", CLIENT_TEXT)).with_field(CLIENT_TEXT, CLIENT_TEXT),
        Object::new(id("group", "unmeasured")).with_field("lag", Value::Unknown),
        Object::new(ObjectId::new("ferry", "group", "harbour", "slow"))
            .with_field("lag", 4_990)
            .with_trouble(Problem::new(Severity::GrowingLag, CLIENT_TEXT)),
        Object::new(id("connection", "worker-1")).with_stored(Stored::Queue("cargo".to_owned())),
    ]
}

fn detail(object: Object) -> Detail {
    let input = Input::new("to", "To").with_default("start").with_choice(CLIENT_TEXT);
    Detail::new(object.clone().with_alias(format!("{CLIENT_TEXT}!")))
        .with_fact("state", Value::Data(CLIENT_TEXT.into()))
        .with_fact("until", Value::Time(u64::MAX))
        .with_table(Table::new(CLIENT_TEXT).with_rows([vec![Field::new("member", CLIENT_TEXT)]]))
        .with_edge(Edge::new(object.id, CLIENT_TEXT, CLIENT_TEXT))
        .with_action(Action::new("rewind", "Rewind").with_input(input).with_change(true))
        .with_action(Action::new("delete", "Delete").with_change(true))
}

impl ObjectSource for FerryGateway {
    fn list<'a>(&'a self, _: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        Box::pin(ready(match &*query.kind {
            "session" => Err(ObjectError::Unavailable("shard 2 has no leader".to_owned())),
            kind => Ok(query.page(objects().into_iter().filter(|object| object.id.kind == kind))),
        }))
    }

    fn describe<'a>(&'a self, _: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        let found = objects().into_iter().find(|object| object.id == *id);
        Box::pin(ready(found.map(detail).ok_or_else(|| ObjectError::not_found(id))))
    }

    /// Each preview comes to another position, as one of a log that grows does.
    fn act<'a>(
        &'a self,
        _: &'a Caller,
        _: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        let outcome = if is_preview {
            let position = self.preview_count.fetch_add(1, Ordering::Relaxed);
            Outcome::new(format!("Would {action} at {position}."))
                .with_confirmed_inputs([("position".to_owned(), position.to_string())].into())
        } else {
            Outcome::new(format!("Did {action} at {}.", inputs["position"]))
        };
        Box::pin(ready(Ok(outcome)))
    }
}
