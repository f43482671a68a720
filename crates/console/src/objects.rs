//! Reads gateways' objects for a page, and finds the page of each object.

use futures::future::join_all;
use phalanx_client::{Annotations, QueueStats};
use phalanx_gateway::inspect::DEAD_LETTER_QUEUE_KIND;
use phalanx_gateway::objects::{
    Detail, Kind, Object, ObjectError, ObjectId, Owner, Page, Query, Role, Section, Served, Stored,
};
use phalanx_gateway::{Protocol, RESERVED_PREFIX};

use crate::html::object_table::largest_first;
use crate::web::error::{PageError, PageResult};
use crate::web::link::Link;
use crate::web::request::{PageRequest, part};

/// The action that removes an object, in every protocol.
pub const DELETE: &str = "delete";

/// Chooses the kinds of a list.
pub type KindFilter<'a> = &'a (dyn Fn(&Protocol, &Kind) -> bool + Sync);

/// Objects of one kind. If they could not be read, the page has a gap that says why.
#[derive(Clone)]
pub struct Listing {
    pub protocol: &'static Protocol,
    pub kind: &'static Kind,
    pub query: Query,
    pub page: Page,
}

impl Listing {
    pub fn title(&self) -> String {
        with_system(self.protocol.system, self.kind.plural)
    }

    /// Orders the objects by the field `key`, and leaves all but `count` to the page of the list.
    pub fn keep_largest(&mut self, key: &str, count: usize) {
        self.page.objects.sort_by(|one, other| largest_first(&one.fields, &other.fields, key));
        if self.page.objects.len() > count {
            self.page.objects.truncate(count);
            self.page.next.get_or_insert_default();
        }
    }

    /// The page that has only this list.
    pub fn link(&self, request: &PageRequest) -> Link {
        let query = &self.query;
        let mut link = request
            .link("objects")
            .with("kind", format!("{}.{}", self.protocol.name, self.kind.name))
            .with("q", &query.search)
            .with("in", if query.namespace.is_none() { "all" } else { "" });
        if let Some(parent) = &query.parent {
            link = link.with("parent-kind", &parent.kind).with("parent", &parent.name);
        }
        match &query.stored {
            Some(Stored::Queue(name)) => link.with("queue", name),
            Some(Stored::Topic(name)) => link.with("topic", name),
            Some(Stored::Subscription(name)) => link.with("subscription", name),
            None => link,
        }
    }
}

/// The gateways that run; `None`: the cluster did not tell.
pub async fn served(request: &PageRequest) -> Option<Served> {
    let read = async { part(request.objects().served()).await.ok() };
    request.viewer.protocols.get("", Box::pin(read)).await
}

/// The kinds of those gateways, or else of all. Dead-letter queues have a page of their own.
pub async fn served_kinds(request: &PageRequest) -> Vec<(&'static Protocol, &'static Kind)> {
    let served = served(request).await;
    let is_served =
        |name| served.as_ref().is_none_or(|served| served.protocols.iter().any(|one| one == name));
    let kinds = request.protocols().kinds();
    kinds.filter(|(protocol, kind)| is_served(protocol.name) && kind.name != DEAD_LETTER_QUEUE_KIND).collect()
}

/// A query for [`list`] in the namespace of the page.
pub fn query(request: &PageRequest) -> Query {
    Query::new("").with_namespace(request.namespace())
}

/// Asks `query` of each wanted kind. Gateways that are off, or closed to the viewer, have no listing.
pub async fn list(request: &PageRequest, is_wanted: KindFilter<'_>, query: &Query) -> Vec<Listing> {
    let mut reads = Vec::new();
    for (protocol, kind) in served_kinds(request).await {
        if is_wanted(protocol, kind) {
            reads.push(list_kind(request, protocol, kind, query.clone()));
        }
    }
    join_all(reads).await.into_iter().flatten().collect()
}

async fn list_kind(
    request: &PageRequest,
    protocol: &'static Protocol,
    kind: &'static Kind,
    mut query: Query,
) -> Option<Listing> {
    kind.name.clone_into(&mut query.kind);
    let page = match part(request.objects().list(protocol.name, &query)).await {
        Ok(page) => page,
        Err(PageError::Object(ObjectError::NotServed(_) | ObjectError::Denied(_))) => return None,
        Err(PageError::Object(error)) => Page::default().with_gap(error.to_string()),
        Err(_) => Page::default().with_gap("the gateway did not answer in time"),
    };
    Some(Listing { protocol, kind, query, page })
}

pub fn objects_of(listings: &[Listing]) -> impl Iterator<Item = &Object> + Clone {
    listings.iter().flat_map(|listing| &listing.page.objects)
}

/// The details of each object that still exists.
pub async fn describe_all(request: &PageRequest, ids: &[&ObjectId]) -> Vec<PageResult<Detail>> {
    let objects = request.objects();
    let reads: Vec<_> = ids.iter().map(|id| part(objects.describe(id))).collect();
    let mut details = join_all(reads).await;
    details.retain(|detail| !matches!(detail, Err(PageError::Object(ObjectError::NotFound(_)))));
    details
}

/// The kind that the address names as `PROTOCOL.KIND`.
pub fn requested_kind(request: &PageRequest) -> PageResult<(&'static Protocol, &'static Kind)> {
    let wanted = request.params.typed("kind").split_once('.');
    let mut kinds = request.protocols().kinds();
    kinds.find(|(protocol, kind)| wanted == Some((protocol.name, kind.name))).ok_or(PageError::NoSuchPage)
}

/// The object that the page is about.
pub fn requested_id(request: &PageRequest) -> PageResult<(ObjectId, &'static Kind)> {
    let (protocol, kind) = requested_kind(request)?;
    Ok((ObjectId::new(protocol.name, kind.name, request.namespace(), request.name()), kind))
}

/// `PROTOCOL.KIND`, as addresses and commands name a kind.
pub fn full_kind(id: &ObjectId) -> String {
    format!("{}.{}", id.protocol, id.kind)
}

/// Such as `Kafka consumer group`. A newer gateway may have kinds that this console does not know.
pub fn kind_title(request: &PageRequest, id: &ObjectId) -> String {
    let protocol = request.protocols().named(&id.protocol);
    let known = protocol.and_then(|protocol| Some((protocol.system, protocol.kind(&id.kind)?.title)));
    known.map_or_else(|| full_kind(id), |(system, title)| with_system(system, title))
}

/// A noun that begins with a proper name, such as `SNS topic`, says its system itself.
fn with_system(system: &str, noun: &str) -> String {
    if noun.starts_with(char::is_uppercase) { noun.to_owned() } else { format!("{system} {noun}") }
}

pub fn object_link(id: &ObjectId) -> Link {
    Link::to("object").with("ns", &id.namespace).with("kind", full_kind(id)).with("name", &id.name)
}

pub fn action_link(id: &ObjectId, action: &str) -> Link {
    object_link(id).at("change-object").with("do", action)
}

pub fn stored_link(namespace: &str, stored: &Stored) -> Link {
    let page = if matches!(stored, Stored::Topic(_)) { "topic" } else { "queue" };
    Link::to(page).with("ns", namespace).with("name", stored.name())
}

/// The page of the navigation under which a section stands, and its label.
pub fn section_page(section: Section) -> (&'static str, &'static str) {
    match section {
        Section::Queues => ("queues", "Queues"),
        Section::Topics | Section::Subscriptions => ("topics", "Topics"),
        Section::Routing => ("exchanges", "Exchanges"),
        Section::ConsumerGroups => ("consumer-groups", "Consumer groups"),
        Section::Connections => ("connections", "Connections"),
        Section::Sessions => ("sessions", "Sessions"),
        Section::Other => ("objects", "Gateways"),
    }
}

/// What a native queue, topic or subscription is to a gateway.
pub enum Ownership {
    /// Nothing.
    Native,
    /// The gateway keeps it for itself.
    Internal,
    /// Belongs to an object that clients created.
    Object(ObjectId, Role),
}

impl Ownership {
    pub fn of(request: &PageRequest, stored: &Stored, annotations: &Annotations) -> Self {
        match request.protocols().owner_of(stored, annotations) {
            Some((_, Owner { role: Role::Internal, .. })) => Self::Internal,
            Some((protocol, Owner { kind, name, role, .. })) if protocol.kind(kind).is_some() => {
                Self::Object(ObjectId::new(protocol.name, kind, request.namespace(), name), role)
            }
            _ if matches!(stored, Stored::Subscription(_)) => Self::Native,
            _ if stored.name().starts_with(RESERVED_PREFIX) => Self::Internal,
            _ => Self::Native,
        }
    }
}

pub fn stored_queue(name: &str, is_subscription: bool) -> Stored {
    if is_subscription { Stored::Subscription(name.to_owned()) } else { Stored::Queue(name.to_owned()) }
}

/// Corrects the rows of queues that only a gateway knows to take dead letters.
pub async fn mark_dead_letter_queues(request: &PageRequest, queues: &mut [QueueStats]) {
    if queues.iter().all(|queue| queue.waiting == 0 || queue.consumers > 0) {
        return;
    }
    let read = phalanx_operator::messages::dead_letter_queues(&request.client, request.protocols());
    if let Ok(known) = part(async { PageResult::Ok(read.await) }).await {
        queues.iter_mut().for_each(|queue| known.mark(queue));
    }
}
