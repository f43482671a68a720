//! Pub/Sub resources as objects for operators. Each kind has an `object.rs` next to its handlers.

pub(crate) mod snapshot_counts;
pub(crate) mod spec;

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_client::{AccessAction, Annotations, StandaloneSubscription};
use phalanx_gateway::Answer;
use phalanx_gateway::catalog_objects::{Catalog, Entry, Plan, Selection, Viewer};
use phalanx_gateway::objects::{
    Action, Definition, Kind, Object, ObjectError, ObjectId, Owner, Prerequisite, Role, Section, Spec, Stored,
};
use phalanx_gateway::test_message::{self, SEND, TestMessage};
use tonic::{Code, Status};

use crate::names::{SNAPSHOT_PREFIX, SchemaName, TopicName};
use crate::resource::annotations::{Annotated as _, LONG_ID};
use crate::{Call, State, api, publish, schemas, snapshots, subscriptions, topics};

pub(crate) const SCHEMA: &str = "schema";
pub(crate) const TOPIC: &str = "topic";
pub(crate) const SUBSCRIPTION: &str = "subscription";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const KINDS: &[Kind] = &[
    Kind::new(SCHEMA, "schema", "schemas", Section::Other).defined(),
    Kind::new(TOPIC, "topic", "topics", Section::Topics).defined().needing(TOPIC_NEEDS),
    Kind::new(SUBSCRIPTION, "subscription", "subscriptions", Section::Subscriptions)
        .defined()
        .needing(SUBSCRIPTION_NEEDS),
    Kind::new(SNAPSHOT, "snapshot", "snapshots", Section::Other),
];

// Only the gateway knows the namespace of a project, so footprints have the references by path.
const TOPIC_NEEDS: &[Prerequisite] =
    &[Prerequisite::in_spec(&[SCHEMA], &["schemaSettings", "schema"]).except("projects/")];
const SUBSCRIPTION_NEEDS: &[Prerequisite] = &[
    Prerequisite::in_spec(&[TOPIC], &["topic"]).except("projects/"),
    Prerequisite::in_spec(&[TOPIC], &["deadLetterPolicy", "deadLetterTopic"]).except("projects/"),
];

pub(crate) struct PubSubCatalog(pub(crate) Arc<State>);

/// A viewer as a client of the project that its namespace stands for.
pub(crate) struct ProjectView<'a> {
    pub(crate) call: Call,
    pub(crate) viewer: &'a Viewer,
    pub(crate) project: &'a str,
}

/// Lets `?` take both a status of the gateway's handlers and an error of the kit.
pub(crate) struct Refusal(ObjectError);

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    let has = |key| annotations.contains_key(key);
    let (kind, role) = match stored {
        Stored::Topic(name) if has(api::Topic::KEY) && !topics::is_part(name, annotations) => {
            (TOPIC, Role::Whole)
        }
        Stored::Subscription(_) if has(api::Subscription::KEY) => (SUBSCRIPTION, Role::Whole),
        Stored::Subscription(_) if has(api::Snapshot::KEY) => {
            (SNAPSHOT, Role::Part("the backlog".to_owned()))
        }
        _ => return None,
    };
    let id = stored.name().trim_start_matches('/').trim_start_matches(SNAPSHOT_PREFIX);
    Some(Owner::new(kind, annotations.get(LONG_ID).map_or(id.into(), |id| String::from_utf8_lossy(id)), role))
}

impl PubSubCatalog {
    fn view<'a>(&'a self, viewer: &'a Viewer) -> Result<ProjectView<'a>, Refusal> {
        let project = self.0.settings.project(viewer.namespace());
        if self.0.settings.namespace(project)? != viewer.namespace() {
            return Err(invalid(format!("the project {project} stands for another namespace")));
        }
        self.0.require_level()?;
        let call = Call::new(Arc::clone(&self.0), viewer.caller.clone(), "pubsub.Objects");
        Ok(ProjectView { call, viewer, project })
    }

    /// The namespace of the schema that a topic with these annotations names.
    fn schema_namespace(&self, annotations: &Annotations) -> Option<String> {
        let settings = api::Topic::load(annotations).ok()?.schema_settings?;
        let schema = SchemaName::parse(&settings.schema).ok()?;
        self.0.settings.namespace(&schema.project).ok().map(str::to_owned)
    }
}

impl Catalog for PubSubCatalog {
    fn annotation_prefixes(&self) -> &'static [&'static str] {
        &["pubsub."]
    }

    fn overlay_count(&self, kind: &str) -> usize {
        (kind != SCHEMA).into()
    }

    fn reports_trouble(&self, kind: &str) -> bool {
        kind == SUBSCRIPTION
    }

    /// A project may have only schemas. An export without it could not make the topics that name them.
    fn further_namespaces<'a>(&'a self, kind: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            let mut named = BTreeSet::<String>::new();
            if kind == SCHEMA {
                let own = self.0.callers.own();
                for namespace in own.admin().list_namespaces().await? {
                    let rows = own.in_namespace(namespace).admin().extended().list_topics().await?;
                    named.extend(rows.iter().filter_map(|row| self.schema_namespace(&row.annotations)));
                }
            }
            Ok(Vec::from_iter(named))
        })
    }

    fn entries<'a>(&'a self, viewer: &'a Viewer, selection: Selection<'a>) -> Answer<'a, Vec<Entry>> {
        Box::pin(async move {
            let view = match self.view(viewer) {
                // No client can have made anything here.
                Err(Refusal(ObjectError::Invalid(_) | ObjectError::Conflict(_))) => return Ok(Vec::new()),
                view => view?,
            };
            let mut entries = match selection.kind {
                SCHEMA => schemas::object::entries(&view, selection).await?,
                TOPIC => topics::object::entries(&view, selection).await?,
                SUBSCRIPTION => subscriptions::object::entries(&view, selection).await?,
                _ => snapshots::object::entries(&view, selection).await?,
            };
            // URLs and full resource names end with the path.
            for Entry { object, .. } in &mut entries {
                if selection.search().strip_suffix(&object.aliases[0]).is_some_and(|host| host.ends_with('/'))
                {
                    object.aliases.push(selection.search().to_owned());
                }
            }
            Ok(entries)
        })
    }

    fn plan<'a>(
        &'a self,
        viewer: &'a Viewer,
        definition: &'a Definition,
        current: Option<&'a Spec>,
    ) -> Answer<'a, Plan<'a>> {
        Box::pin(async move {
            let view = self.view(viewer)?;
            Ok(match definition.kind.as_str() {
                SCHEMA => schemas::object::plan(view, definition, current).await?,
                TOPIC => topics::object::plan(view, definition, current)?,
                SUBSCRIPTION => subscriptions::object::plan(view, definition, current).await?,
                _ => return Err(invalid("a file cannot define a snapshot").into()),
            })
        })
    }

    fn send_action(&self, viewer: &Viewer, object: &Object) -> Result<Action, ObjectError> {
        if object.id.kind != TOPIC {
            return Err(ObjectError::no_action(&object.id, SEND));
        }
        viewer.require(AccessAction::Send, &object.id.name)?;
        Ok(test_message::action(Some("Ordering key"), "Attributes"))
    }

    fn send<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, message: TestMessage) -> Answer<'a, ()> {
        Box::pin(async move {
            let view = self.view(viewer)?;
            let message = api::PubsubMessage {
                data: message.body.into(),
                attributes: message.headers.into_iter().collect(),
                ordering_key: message.key.unwrap_or_default(),
                ..api::PubsubMessage::default()
            };
            let request = api::PublishRequest { topic: object.aliases[0].clone(), messages: vec![message] };
            publish::publish(&view.call, request).await.map(drop).map_err(object_error)
        })
    }

    fn remove<'a>(&'a self, viewer: &'a Viewer, object: &'a Object, is_preview: bool) -> Answer<'a, ()> {
        Box::pin(async move {
            viewer
                .require(AccessAction::Manage, object.stored.first().map_or(&object.id.name, Stored::name))?;
            let ProjectView { call, project, .. } = &self.view(viewer)?;
            let path = object.aliases[0].clone();
            let deleted = match object.id.kind.as_str() {
                TOPIC if is_preview => {
                    topics::read_deletable(&viewer.client, &TopicName::new(project, &object.id.name))
                        .await
                        .map(drop)
                }
                _ if is_preview => Ok(()),
                SCHEMA => schemas::delete_schema(call, api::DeleteSchemaRequest { name: path }).await,
                TOPIC => topics::delete_topic(call, api::DeleteTopicRequest { topic: path }).await,
                SNAPSHOT => {
                    snapshots::delete_snapshot(call, api::DeleteSnapshotRequest { snapshot: path }).await
                }
                _ => {
                    subscriptions::delete_subscription(
                        call,
                        api::DeleteSubscriptionRequest { subscription: path },
                    )
                    .await
                }
            };
            deleted.map_err(object_error)
        })
    }
}

impl ProjectView<'_> {
    pub(crate) fn path(&self, kind: &str, id: &str) -> String {
        format!("projects/{}/{kind}s/{id}", self.project)
    }

    /// Files name a resource of their own project by its id, so that they also fit another project.
    pub(crate) fn shorten(&self, kind: &str, path: &mut String) {
        if let Some(id) = path.strip_prefix(&self.path(kind, "")) {
            *path = id.to_owned();
        }
    }

    pub(crate) fn expand(&self, kind: &str, id_or_path: &mut String) {
        if !id_or_path.contains('/') {
            *id_or_path = self.path(kind, id_or_path);
        }
    }

    /// Names an object of any project.
    pub(crate) fn id_in(&self, project: &str, kind: &str, id: &str) -> Result<ObjectId, Refusal> {
        let mut object = self.viewer.id(kind, id);
        object.namespace = self.call.namespace(project)?;
        Ok(object)
    }

    pub(crate) fn object(&self, kind: &str, id: &str) -> Object {
        Object::new(self.viewer.id(kind, id)).with_alias(self.path(kind, id))
    }

    pub(crate) fn object_under_topic(&self, kind: &str, id: &str, row: &StandaloneSubscription) -> Object {
        let mut object =
            self.object(kind, id).with_stored(Stored::Subscription(row.subscription.queue.clone()));
        object.parent = row
            .topic
            .as_ref()
            .map(|topic| ObjectId::new(&object.id.protocol, TOPIC, &topic.namespace, &topic.name));
        object
    }
}

pub(crate) fn invalid(why: impl ToString) -> Refusal {
    Refusal(ObjectError::Invalid(why.to_string()))
}

pub(crate) fn object_error(status: Status) -> ObjectError {
    let text = status.message().to_owned();
    match status.code() {
        Code::NotFound => ObjectError::NotFound(text),
        Code::PermissionDenied | Code::Unauthenticated => ObjectError::Denied(text),
        Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => ObjectError::Invalid(text),
        Code::AlreadyExists | Code::FailedPrecondition | Code::DataLoss => ObjectError::Conflict(text),
        _ => ObjectError::Unavailable(text),
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        Self(object_error(status))
    }
}

impl From<ObjectError> for Refusal {
    fn from(error: ObjectError) -> Self {
        Self(error)
    }
}

impl From<Refusal> for ObjectError {
    fn from(Refusal(error): Refusal) -> Self {
        error
    }
}
