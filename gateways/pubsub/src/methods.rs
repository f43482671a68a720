//! The table of all RPC methods. Its handlers take and return bytes, so the code around them is compiled only
//! once.

use std::sync::LazyLock;

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use prost_reflect::MethodDescriptor;
use tonic::Status;

use crate::rest::Route;
use crate::shape::Shape;
use crate::{Call, acks, api, grpc, iam, publish, pull, schemas, snapshots, subscriptions, topics};

type Handler = for<'a> fn(&'a Call, Bytes) -> BoxFuture<'a, Result<Bytes, Status>>;

pub(crate) struct Method {
    pub(crate) name: &'static str,
    pub(crate) descriptor: MethodDescriptor,
    /// The shape of the request message.
    pub(crate) shape: Shape,
    /// `None` for `StreamingPull`, as is the route.
    pub(crate) handler: Option<Handler>,
    pub(crate) route: Option<Route>,
    grpc_path: String,
}

struct Row {
    name: &'static str,
    route: &'static str,
    handler: Handler,
}

macro_rules! rows {
    ($($name:ident $route:literal $handler:path;)*) => {
        &[$(Row {
            name: stringify!($name),
            route: $route,
            handler: |call, bytes| {
                Box::pin(async move { Ok(grpc::encode(&$handler(call, decode(bytes)?).await?)) })
            },
        }),*]
    };
}

/// [`Route::parse`] explains the routes.
const UNARY: &[Row] = rows! {
    Publish "POST topic=/topics/* :publish" publish::publish;
    Pull "POST subscription=/subscriptions/* :pull" pull::pull;
    Acknowledge "POST subscription=/subscriptions/* :acknowledge" acks::acknowledge;
    ModifyAckDeadline "POST subscription=/subscriptions/* :modifyAckDeadline" acks::modify_ack_deadline;

    CreateTopic "PUT name=/topics/*" topics::create_topic;
    GetTopic "GET topic=/topics/*" topics::get_topic;
    UpdateTopic "PATCH topic.name=/topics/*" topics::update_topic;
    DeleteTopic "DELETE topic=/topics/*" topics::delete_topic;
    ListTopics "GET project= /topics" topics::list_topics;
    ListTopicSubscriptions "GET topic=/topics/* /subscriptions" subscriptions::list_topic_subscriptions;
    ListTopicSnapshots "GET topic=/topics/* /snapshots" snapshots::list_topic_snapshots;

    CreateSubscription "PUT name=/subscriptions/*" subscriptions::create_subscription;
    GetSubscription "GET subscription=/subscriptions/*" subscriptions::get_subscription;
    UpdateSubscription "PATCH subscription.name=/subscriptions/*" subscriptions::update_subscription;
    DeleteSubscription "DELETE subscription=/subscriptions/*" subscriptions::delete_subscription;
    ListSubscriptions "GET project= /subscriptions" subscriptions::list_subscriptions;
    DetachSubscription "POST subscription=/subscriptions/* :detach" subscriptions::detach_subscription;
    ModifyPushConfig "POST subscription=/subscriptions/* :modifyPushConfig" subscriptions::modify_push_config;

    CreateSnapshot "PUT name=/snapshots/*" snapshots::create_snapshot;
    GetSnapshot "GET snapshot=/snapshots/*" snapshots::get_snapshot;
    UpdateSnapshot "PATCH snapshot.name=/snapshots/*" snapshots::update_snapshot;
    DeleteSnapshot "DELETE snapshot=/snapshots/*" snapshots::delete_snapshot;
    ListSnapshots "GET project= /snapshots" snapshots::list_snapshots;
    Seek "POST subscription=/subscriptions/* :seek" snapshots::seek;

    CreateSchema "POST parent= /schemas schema" schemas::create_schema;
    GetSchema "GET name=/schemas/*" schemas::get_schema;
    DeleteSchema "DELETE name=/schemas/*" schemas::delete_schema;
    ListSchemas "GET parent= /schemas" schemas::list_schemas;
    ListSchemaRevisions "GET name=/schemas/* :listRevisions" schemas::list_schema_revisions;
    CommitSchema "POST name=/schemas/* :commit" schemas::commit_schema;
    RollbackSchema "POST name=/schemas/* :rollback" schemas::rollback_schema;
    DeleteSchemaRevision "DELETE name=/schemas/* :deleteRevision" schemas::delete_schema_revision;
    ValidateSchema "POST parent= /schemas:validate" schemas::validate_schema;
    ValidateMessage "POST parent= /schemas:validateMessage" schemas::validate_message;

    GetIamPolicy "GET resource=/*/* :getIamPolicy" iam::get_iam_policy;
    SetIamPolicy "POST resource=/*/* :setIamPolicy" iam::set_iam_policy;
    TestIamPermissions "POST resource=/*/* :testIamPermissions" iam::test_iam_permissions;
};

/// Built at the first call, so that an unused gateway costs nothing at the start.
pub(crate) fn all() -> &'static [Method] {
    static METHODS: LazyLock<Vec<Method>> = LazyLock::new(|| {
        let unary = UNARY.iter().map(|row| Method {
            handler: Some(row.handler),
            route: Some(Route::parse(row.route)),
            ..Method::named(row.name)
        });
        unary.chain([Method::named("StreamingPull")]).collect()
    });
    &METHODS
}

pub(crate) fn by_grpc_path(path: &str) -> Option<&'static Method> {
    all().iter().find(|method| method.grpc_path == path)
}

pub(crate) fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::invalid_argument(error.to_string()))
}

impl Method {
    fn named(name: &'static str) -> Self {
        let descriptor = api::pool()
            .services()
            .find_map(|service| service.methods().find(|method| method.name() == name))
            .expect("the proto files have each method of the table");
        Self {
            name,
            shape: Shape::of(&descriptor.input()),
            handler: None,
            route: None,
            grpc_path: format!("/{}/{name}", descriptor.parent_service().full_name()),
            descriptor,
        }
    }
}
