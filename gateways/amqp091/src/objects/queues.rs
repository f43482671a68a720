//! Declared queues. Their counts, consumers and messages are those of the native queue.

use phalanx_client::{Annotations, Extended, Queue};
use phalanx_gateway::catalog_objects::{OVERLAY_KEY, Overlay, SettingValues, unless_missing};
use phalanx_gateway::objects::{
    Change, Definition, Detail, Edge, Field, Footprint, Object, ObjectError, ObjectId, Owner, Query, Role,
    Stored, Table, Value,
};
use serde_json::json;

use super::{
    DEAD_LETTER_QUEUE, QUEUE, Result, arguments_text, bindings, exchange_id, features, id_of, overlay,
    policies, spec, streams,
};
use crate::codec::FieldTable;
use crate::topology::records::KIND;
use crate::topology::{
    DELAY_QUEUE, DeclaredQueue, Destination, QueueDeclaration, Session, dead_letter_queues,
    dead_letter_targets, is_transit_queue,
};

const QUEUE_TYPE: &str = "x-queue-type";

/// What a definition says of a queue.
struct QueueInFile {
    durable: bool,
    auto_delete: bool,
    is_stream: bool,
    arguments: FieldTable,
    overlay: Overlay,
}

pub(crate) fn owner_of(stored: &Stored, annotations: &Annotations) -> Option<Owner> {
    if let Stored::Topic(name) = stored {
        return DeclaredQueue::in_annotations(annotations)?
            .is_stream
            .then(|| Owner::new(QUEUE, name, Role::Whole));
    }
    let Stored::Queue(name) = stored else { return None };
    // `~gateway.amqp.temp.` is of the gateway for AMQP 1.0, and as internal.
    if name.strip_prefix(KIND).is_some_and(|rest| rest.starts_with('.')) {
        let shown = match name.as_str() {
            DELAY_QUEUE => "(RabbitMQ's delayed messages)",
            _ if is_transit_queue(name) => "(on the way to a dead-letter exchange)",
            _ => name,
        };
        return Some(Owner::new("", shown, Role::Internal));
    }
    let is_transient = why_transient(name, &DeclaredQueue::in_annotations(annotations)?).is_some();
    Some(Owner::new(QUEUE, name, if is_transient { Role::Transient } else { Role::Whole }))
}

/// Why a queue ends with its clients. One that is merely not durable lasts in Phalanx.
pub(super) fn why_transient(name: &str, declared: &DeclaredQueue) -> Option<&'static str> {
    let reasons = [
        ("exclusive to a connection", declared.connection.is_some()),
        ("auto-delete", declared.auto_delete),
        ("named by the server", name.starts_with("amq.")),
        ("not durable, with x-expires", !declared.durable && declared.arguments.contains_key("x-expires")),
    ];
    reasons.into_iter().find_map(|(reason, applies)| applies.then_some(reason))
}

pub(super) async fn list(session: &Session, query: &Query) -> Result<Vec<Object>> {
    let queues = match &query.stored {
        Some(stored) => Vec::from_iter(find(session, stored.name()).await?),
        None => session.queues().list().await?,
    };
    Ok(queues
        .iter()
        .filter_map(|queue| Some(object(session, &queue.name, &DeclaredQueue::of(queue)?)))
        .collect())
}

pub(super) async fn describe(session: &Session, id: &ObjectId) -> Result<Detail> {
    let queue = find(session, &id.name).await?;
    let declared = queue.as_ref().and_then(DeclaredQueue::of).ok_or_else(|| ObjectError::not_found(id))?;
    let target = declared.policy_target();
    let info = session.client().admin().extended().queue_info(&id.name).await?;
    let overrides = session.queues().overrides(&info.queue());
    let mut detail = Detail::new(object(session, &id.name, &declared))
        .with_fact("virtual_host", session.vhost())
        .with_fact("operator_policy", policies::in_force(session, &id.name, target, true))
        .with_fact("from_policies", Value::text_or_empty(&arguments_text(&declared.policy)))
        .with_fact("native_overrides", Value::text_or_empty(&arguments_text(&overrides)));
    detail.facts.retain(|fact| fact.value != Value::Empty);
    detail.edges.extend(dead_letter_edge(session, &id.name, &declared));
    if let Some(exchange) = declared.dead_letter_exchange() {
        let targets = dead_letter_targets(session, exchange, declared.dead_letter_key()).into_iter();
        let edge = |target| Edge::new(exchange_id(session, exchange), Stored::Queue(target), "dead letters");
        detail.edges.extend(targets.filter(|target| *target != id.name).map(edge));
    }
    let here = Destination::Queue(id.name.clone());
    let mut table = Table::new("Bindings");
    for binding in session.bindings().list().await?.iter().filter(|binding| binding.destination == here) {
        let edge = bindings::edge(session, binding);
        table.push(vec![
            Field::new("exchange", edge.from.clone()),
            Field::new("binding", Value::text_or_empty(&edge.label)),
        ]);
        detail.edges.push(edge);
    }
    detail.tables.extend((detail.edges.len() > super::EDGES_MAX).then_some(table));
    Ok(bindings::with_bounded_picture(detail))
}

pub(super) fn dead_letter_edge(session: &Session, name: &str, declared: &DeclaredQueue) -> Option<Edge> {
    let exchange = exchange_id(session, declared.dead_letter_exchange()?);
    let key = declared.dead_letter_key().map(|key| format!(" as {key}")).unwrap_or_default();
    Some(Edge::new(Stored::Queue(name.to_owned()), exchange, format!("dead letters{key}")))
}

/// The queues that dead-letter exchanges lead to.
pub(super) async fn of_dead_letters(session: &Session) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    for (name, mut sources) in dead_letter_queues(session).await? {
        let unnamed = sources.count - sources.names.len();
        sources.names.extend((unnamed > 0).then(|| format!("and {unnamed} more")));
        let object = Object::new(id_of(session, DEAD_LETTER_QUEUE, &name));
        objects.push(object.with_stored(Stored::Queue(name)).with_field("sources", sources.names.join(", ")));
    }
    Ok(objects)
}

pub(super) fn definition(session: &Session, queue: &Extended<Queue>, declared: &DeclaredQueue) -> Definition {
    let members = json!({
        "type": declared.type_name(),
        "durable": declared.durable,
        "arguments": declared.arguments,
        OVERLAY_KEY: overlay::of(session, queue, declared),
    });
    spec::write(QUEUE, &queue.name, members).with_stored(Stored::Queue(queue.name.clone()))
}

impl QueueInFile {
    fn read(session: &Session, wanted: &Definition) -> Result<Self> {
        let fields = spec::read(wanted, &["type", "durable", "auto_delete", "arguments", OVERLAY_KEY])?;
        let durable = fields.flag("durable")?.unwrap_or(true);
        let auto_delete = fields.flag("auto_delete")?.unwrap_or(false);
        let mut arguments = fields.table("arguments")?;
        let is_quorum_default = session.settings.is_quorum_default && durable && !auto_delete;
        let named =
            arguments.get(QUEUE_TYPE).and_then(|kind| kind.as_str()).filter(|kind| *kind != "undefined");
        match (fields.text("type")?, named) {
            (Some(kind), Some(named)) if kind != named => {
                return Err(ObjectError::Invalid(format!("type is {kind}, but {QUEUE_TYPE} is {named}")));
            }
            // Clients read back the arguments that they gave, wherever those suffice.
            (Some(kind), None) if kind != if is_quorum_default { "quorum" } else { "classic" } => {
                arguments.set(QUEUE_TYPE, kind);
            }
            _ => {}
        }
        let is_stream = arguments.get(QUEUE_TYPE).and_then(|kind| kind.as_str()) == Some("stream");
        Ok(Self { durable, auto_delete, is_stream, arguments, overlay: overlay::read(&fields, is_stream)? })
    }

    fn declaration(&self) -> QueueDeclaration<'_> {
        QueueDeclaration {
            durable: self.durable,
            auto_delete: self.auto_delete,
            exclusive: false,
            arguments: &self.arguments,
        }
    }
}

pub(super) async fn footprint(session: &Session, wanted: &Definition) -> Result<Footprint> {
    let in_file = QueueInFile::read(session, wanted)?;
    let queues = session.queues();
    let current = queues.plan(&wanted.name, in_file.declaration()).await?;
    if in_file.is_stream {
        let implied = streams::implied(&queues.planned_stream(&wanted.name, in_file.declaration()));
        let stored = Stored::Topic(wanted.name.clone());
        return Ok(Footprint::new(in_file.overlay.planned_rows(stored, implied, current.is_none())));
    }
    let implied = if let Some(queue) = &current
        && let Some(declared) = DeclaredQueue::of(queue)
    {
        overlay::implied(session, queue, &declared)
    } else {
        SettingValues::of(&queues.planned_settings(&wanted.name, in_file.declaration()).await?)
    };
    let stored = Stored::Queue(wanted.name.clone());
    Ok(Footprint::new(in_file.overlay.planned_rows(stored, implied, current.is_none())))
}

pub(super) async fn apply(session: &Session, wanted: &Definition, is_dry_run: bool) -> Result<Change> {
    let in_file = QueueInFile::read(session, wanted)?;
    let declaration = in_file.declaration();
    let queues = session.queues();
    let Some(queue) = queues.plan(&wanted.name, declaration).await? else {
        if !is_dry_run {
            queues.declare(&wanted.name, declaration).await?;
            let created = session.client().admin().extended().queue_info(&wanted.name).await?.queue();
            overlay::apply(session, &created, &in_file.overlay, false).await?;
        }
        return Ok(Change::Created);
    };
    let mut changed = overlay::apply(session, &queue, &in_file.overlay, is_dry_run).await?;
    if in_file.arguments.get("x-dead-letter-exchange").is_some() && queues.is_incomplete(&queue) {
        changed.push("x-dead-letter-exchange".to_owned());
        if !is_dry_run {
            queues.declare(&wanted.name, declaration).await?;
        }
    }
    Ok(if changed.is_empty() { Change::Unchanged } else { Change::Updated(changed) })
}

/// Looking is no use of a queue with `x-expires`.
async fn find(session: &Session, name: &str) -> Result<Option<Queue>> {
    if !session.may_see(name) {
        return Ok(None);
    }
    Ok(unless_missing(session.client().admin().queue_info(name).await)?.map(|info| info.queue))
}

fn object(session: &Session, name: &str, declared: &DeclaredQueue) -> Object {
    let flags = [
        ("durable", declared.durable),
        ("auto-delete", declared.auto_delete),
        ("exclusive", declared.connection.is_some()),
    ];
    let target = declared.policy_target();
    let stored = if declared.is_stream { Stored::Topic } else { Stored::Queue };
    Object::new(id_of(session, QUEUE, name))
        .with_stored(stored(name.to_owned()))
        .with_field("type", declared.type_name())
        .with_field("features", features(&flags))
        .with_field("policy", policies::in_force(session, name, target, false))
        .with_field("arguments", Value::text_or_empty(&arguments_text(&declared.arguments)))
}
