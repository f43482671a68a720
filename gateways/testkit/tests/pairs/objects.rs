//! The way from `Objects` to the source of a gateway, whatever its protocol.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_client::{AccessAction, AuditQuery, Client, gateways};
use phalanx_gateway::objects::wire::Question;
use phalanx_gateway::objects::{
    Definition, Detail, Export, Inputs, Kind, Object, ObjectError, ObjectId, Objects, Page, Problem, Query,
    Section, Severity, Spec, Stored, Value,
};
use phalanx_gateway::{
    AccessKey, Answer, Caller, Callers, Connections, Directory, Features, Gateway, GatewayContext,
    ListenerSpec, ObjectServer, ObjectSource, OpenDirectory, Protocol, Resource,
};
use phalanx_gateway_testkit::{GatewayHandle, start_node};

struct LineGateway;

impl Gateway for LineGateway {
    const NAME: &'static str = "line";
    const SYSTEM: &'static str = "Line";
    const LISTENERS: &'static [ListenerSpec] = &[];
    const KINDS: &'static [Kind] =
        &[Connections::KIND, Kind::new("queue", "queue", "queues", Section::Queues)];
    type Config = ();

    fn start((): (), _: GatewayContext) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }
}

/// Four queues, whose export exceeds one answer, and whose details never come.
struct Queues;

impl ObjectSource for Queues {
    fn list<'a>(&'a self, _: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        let row =
            |name, waiting| Object::new(queue(name)).with_field("waiting", Value::count_or_unknown(waiting));
        let idle = row("d", Some(4)).with_trouble(Problem::new(Severity::Idle, "has no consumer"));
        Box::pin(ready(Ok(query.page([row("a\"\n", Some(1)), row("b", None), row("c", Some(3)), idle]))))
    }

    fn describe<'a>(&'a self, _: &'a Caller, _: &'a ObjectId) -> Answer<'a, Detail> {
        Box::pin(std::future::pending())
    }

    fn export<'a>(&'a self, _: &'a Caller, _: &'a str) -> Answer<'a, Export> {
        let note = "n".repeat(gateways::GATEWAY_ANSWER_BYTES_MAX / 4);
        let spec = Spec::from_iter([("note".to_owned(), note.into())]);
        let definitions = ["a", "b", "c", "d"].map(|name| Definition::new("queue", name, spec.clone()));
        Box::pin(ready(Ok(Export::new(definitions.into()))))
    }
}

/// A caller may observe the queue of its own name, and `root` may do everything.
struct OwnQueueOnly;

impl Directory for OwnQueueOnly {
    fn access_key(&self, _: &str) -> Option<AccessKey> {
        None
    }

    fn is_proof_required(&self) -> bool {
        true
    }

    fn allows(
        &self,
        name: &str,
        action: AccessAction,
        resource: Resource<'_>,
        _: Option<&'static str>,
    ) -> bool {
        name == "root"
            || action == AccessAction::Observe && resource == Resource::Name { namespace: "default", name }
    }
}

fn queue(name: &str) -> ObjectId {
    ObjectId::new("line", "queue", "default", name)
}

fn gateway(native: &Client, source: impl ObjectSource + 'static) -> GatewayHandle {
    let (mut handle, _) = GatewayHandle::new(native, OpenDirectory);
    handle.protocol = Some(Protocol::of::<LineGateway>());
    handle.object_slot.serve(Arc::new(source));
    handle
}

#[tokio::test(start_paused = true)]
async fn a_gateway_is_served_while_it_runs_also_after_a_restart_of_its_node() {
    let (mut node, native) = start_node().await;
    let objects = Objects::new(native.clone());
    let list =
        async || objects.list_all("line", &Query::new("queue"), 9).await.map(|page| page.objects.len());
    assert!(matches!(list().await, Err(ObjectError::NotServed(_))));
    let gateway = gateway(&native, Queues);
    assert_eq!(gateway.objects().await.served().await.unwrap().protocols, ["line"]);
    assert!(matches!(objects.list("line", &Query::new("shelf")).await, Err(ObjectError::Invalid(_))));
    assert!(matches!(objects.describe(&queue("a")).await, Err(ObjectError::Unavailable(_))));

    node.crash().await;
    node.restart().await.unwrap();
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(list().await, Ok(4));
    gateway.shutdown.cancel();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(matches!(list().await, Err(ObjectError::NotServed(_))));
}

#[tokio::test(start_paused = true)]
async fn an_export_that_exceeds_one_answer_comes_whole() {
    let (_node, native) = start_node().await;
    let export = gateway(&native, Queues).objects().await.export("line", "default").await.unwrap();
    assert_eq!(export.definitions.into_iter().map(|one| one.name).collect::<String>(), "abcd");
}

#[tokio::test(start_paused = true)]
async fn a_connection_of_any_gateway_is_closed_but_never_past_the_audit_log() {
    let (_node, native) = start_node().await;
    let mut open = Vec::new();
    for node in [1, 2] {
        let connections =
            Connections::new("line", node, Callers::new(native.clone(), OpenDirectory, Features::newest()));
        open.push(connections.open(None, "default", &Caller::default()));
        gateway(&native, connections).objects().await;
    }
    let objects = Objects::new(native.clone());
    let count = async || objects.list("line", &Query::new("connection")).await.unwrap().objects.len();
    assert_eq!(count().await, 2);

    let (id, inputs) = (open[0].id(), Inputs::from([("reason".into(), "stuck".into())]));
    let close =
        Question::Act { id: id.clone(), action: "close".into(), inputs: inputs.clone(), is_preview: false };
    let unaudited = gateways::AskGatewayRequest { change: None, to_all: true, ..close.to_request("line") };
    gateways::ask(&native, &unaudited).await.unwrap();
    let preview = objects.act(&id, "close", &inputs, true).await.unwrap();
    assert_eq!(open[0].closed().now_or_never(), None);

    objects.act(&id, "close", &preview.confirmed_inputs, false).await.unwrap();
    assert_eq!(open.remove(0).closed().now_or_never().unwrap(), "stuck");
    assert_eq!((open[0].closed().now_or_never(), count().await), (None, 1));
    let entries = native.admin().read_audit(&AuditQuery::default()).await.unwrap().entries;
    let lines: Vec<_> = entries.iter().map(|one| [&*one.detail, &one.name, &one.outcome]).collect();
    assert_eq!(lines, [["line: close connection", &id.name, "ok"]]);
}

#[tokio::test(start_paused = true)]
async fn a_viewer_sees_of_a_connection_only_what_it_may_observe_and_cannot_close_it() {
    let (_node, native) = start_node().await;
    let connections = Connections::new("line", 1, Callers::new(native, OwnQueueOnly, Features::newest()));
    let [root, orders, stranger] = ["root", "orders", "stranger"].map(|name| Caller::proven(name, None));
    let connection = connections.open(None, "default", &root);
    let id = connection.id();
    let consumers = ["orders", "bills"].map(|name| connection.consume(Stored::Queue(name.into()), "tag"));
    consumers[0].set_held(3);

    let seen = connections.describe(&orders, &id).await.unwrap();
    assert_eq!(seen.object.stored, [Stored::Queue("orders".into())]);
    assert_eq!((seen.object.field("held"), seen.actions.len()), (Some(&Value::Count(3)), 0));
    assert_eq!(connections.describe(&root, &id).await.unwrap().object.field("held"), Some(&Value::Unknown));
    assert_eq!(connections.list(&stranger, &Query::new("connection")).await.unwrap().objects, []);
    let close = async |caller| connections.act(caller, &id, "close", &Inputs::new(), false).await;
    assert!(matches!(close(&orders).await, Err(ObjectError::Denied(_))));
    assert!(matches!(close(&stranger).await, Err(ObjectError::NotFound(_))));
    assert_eq!(connection.closed().now_or_never(), None);
}

#[tokio::test(start_paused = true)]
async fn metrics_name_a_bounded_number_of_objects_and_only_while_they_are_scraped() {
    let (_node, native) = start_node().await;
    let gateway = gateway(&native, Queues);
    let server = ObjectServer::new(&[(Protocol::of::<LineGateway>(), gateway.object_slot.clone())], false);
    tokio::spawn(server.collect(
        &Callers::new(native, OpenDirectory, Features::newest()),
        gateway.metrics.clone(),
        2,
    ));
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(gateway.metrics.text(), "");

    gateway.until_metric(r#"phalanx_objects_in_trouble{harm="idle",kind="queue",protocol="line"}"#, 1).await;
    assert_eq!(gateway.metric(r#"phalanx_objects_truncated{kind="queue",protocol="line"}"#), 1);
    let text = gateway.metrics.text();
    let waiting: Vec<_> =
        text.lines().filter_map(|line| line.strip_prefix("phalanx_object_waiting")).collect();
    let expected = [
        r#"{kind="queue",name="a\"\n",namespace="default",protocol="line"} 1"#,
        r#"{kind="queue",name="d",namespace="default",protocol="line"} 4"#,
    ];
    assert_eq!(waiting, expected);
}
