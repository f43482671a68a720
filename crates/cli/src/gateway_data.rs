//! Protects the data that gateways keep in queues, topics and records. Their clients depend on it, so
//! commands delete it only with `--force`.

use std::time::Duration;

use phalanx_client::{Admin, Annotations, Declaration, Error};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::objects::{Owner, Role, Stored};
use phalanx_gateway::{PART_MARK, RESERVED_PREFIX};
use phalanx_host::PROTOCOLS;
use serde::Serialize;

use crate::resources::{DELETED_PREFIX, Resource, kind_path};
use crate::terminal::output::{Failure, Outcome, note};

/// Timeout for asking a shard, after which the catalog is searched instead.
const SHARD_WAIT_MAX: Duration = Duration::from_secs(1);

/// Begins the names of the queues that transactions make for themselves.
const OUTBOX_PREFIX: &str = "~outbox.";

/// Who creates and deletes a native resource. This is known without a running gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Ownership {
    /// Users manage the resource, and files declare it natively.
    Native,
    /// The resource is an object that files declare in the section of this protocol.
    Defined(&'static str),
    /// The resource is part of an object of this protocol, and meaningless without it.
    Part(&'static str),
    /// The resource is internal state of a gateway.
    Internal,
    /// The resource ends with a connection.
    Transient,
}

/// The object to which a queue or topic belongs, as `--output json` shows it.
#[derive(Serialize)]
pub struct OwnerJson {
    protocol: &'static str,
    kind: &'static str,
    name: String,
    part: Option<String>,
}

impl Ownership {
    pub fn of(resource: &Resource) -> Self {
        let Some(stored) = resource.stored() else { return Self::Native };
        if is_internal(stored.name()) {
            return Self::Internal;
        }
        let Some((protocol, owner)) =
            PROTOCOLS.owner_of(&stored, &resource.annotations().unwrap_or_default())
        else {
            return Self::Native;
        };
        let is_defined = protocol.kind(owner.kind).is_some_and(|kind| kind.is_defined);
        match owner.role {
            Role::Internal => Self::Internal,
            Role::Transient => Self::Transient,
            Role::Part(_) => Self::Part(protocol.name),
            Role::Whole | Role::DeadLetters if is_defined => Self::Defined(protocol.name),
            Role::Whole | Role::DeadLetters => Self::Native,
        }
    }
}

impl OwnerJson {
    pub fn of(stored: &Stored, annotations: &Annotations) -> Option<Self> {
        let (protocol, Owner { kind, name, role, .. }) = PROTOCOLS.owner_of(stored, annotations)?;
        let part = match role {
            Role::Internal => return None,
            Role::Part(part) => Some(part),
            Role::DeadLetters => Some("dead letters".to_owned()),
            Role::Whole | Role::Transient => None,
        };
        Some(Self { protocol: protocol.name, kind, name, part })
    }

    /// The line of `queue info` that points to the object.
    pub fn hint(&self) -> String {
        let kind = kind_path(self.protocol, self.kind);
        format!("`phalanx object info {kind} {}` shows it as its clients see it", escape_line(&self.name))
    }

    /// Describes the object in the table row of `native_name`.
    pub fn text(&self, native_name: &str) -> String {
        let kind = kind_path(self.protocol, self.kind);
        match &self.part {
            Some(part) => format!("{part} of {kind} {}", self.name),
            None if self.name == native_name => kind,
            None => format!("{kind} {}", self.name),
        }
    }
}

/// The row of `queue info` and `topic info` that says whose rules hold, if a gateway has declared the object.
pub fn rules_row(declaration: &Declaration) -> Option<(&'static str, String)> {
    let Declaration { gateway, kind, .. } = declaration;
    (!gateway.is_empty()).then(|| ("rules of", escape_line(&format!("{gateway} {kind}")).to_string()))
}

/// Whether a gateway keeps its own state in the queue, topic or kind of records with this name.
pub fn is_internal(name: &str) -> bool {
    name.starts_with(RESERVED_PREFIX)
}

/// Whether lists show a resource only with `--internal`, or while it is in trouble.
pub fn is_hidden(stored: &Stored, annotations: &Annotations) -> bool {
    is_internal(stored.name())
        || stored.name().starts_with(DELETED_PREFIX)
        || stored.name().starts_with(OUTBOX_PREFIX)
        || PROTOCOLS.owner_of(stored, annotations).is_some_and(|(_, owner)| owner.role == Role::Internal)
}

/// The name prefix of the queues that a statistics query lists only while they are in trouble.
pub fn internal_prefix(shows_internal: bool) -> String {
    if shows_internal { "" } else { RESERVED_PREFIX }.to_owned()
}

/// Fails if `name` holds the state of a gateway, unless `is_forced`. `noun` is the kind of resource.
pub fn check_not_internal(noun: &str, name: &str, is_forced: bool) -> Outcome {
    if is_forced || !is_internal(name) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{noun} {name} belongs to a gateway, whose clients may lose committed offsets, topics, exchanges or \
         dead letters: add --force to continue"
    )))
}

/// Fails if `stored` is only a part of a gateway's object. `--yes` together with the name of a part is
/// deliberate, so `is_confirmed` turns the error into a warning.
pub async fn check_not_part(admin: &Admin, stored: &Stored, is_forced: bool, is_confirmed: bool) -> Outcome {
    if is_forced {
        return Ok(());
    }
    let name = stored.name();
    let annotations = match annotations_of(admin, stored).await {
        Ok(annotations) => annotations,
        // The deletion itself reports these errors.
        Err(Error::QueueNotFound { .. } | Error::QueueGone { .. } | Error::Invalid { .. }) => return Ok(()),
        // Deleting needs no permission to observe, unless the name looks like that of a part.
        Err(Error::Denied { .. }) if is_confirmed || !name.contains(PART_MARK) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let Some((protocol, owner)) = PROTOCOLS.owner_of(stored, &annotations) else { return Ok(()) };
    let Owner { kind, name: whole, role, .. } = owner;
    let why = match role {
        Role::Part(part) if is_confirmed => {
            let system = protocol.system;
            let warning =
                format!("{name} is {part} of the {system} {kind} {whole}, whose clients will miss it");
            note(&format!("phalanx: {}", escape_line(&warning)));
            return Ok(());
        }
        Role::Part(part) => format!(
            "{name} is {part} of the {} {kind} {whole}, whose clients would miss it: `phalanx object delete \
             {} {whole}` deletes the whole, or",
            protocol.system,
            kind_path(protocol.name, kind),
        ),
        Role::Internal => format!("{name} belongs to a gateway, that of {}:", protocol.system),
        // The nodes themselves reject the deletion of a dead-letter queue that is in use.
        Role::Whole | Role::Transient | Role::DeadLetters => return Ok(()),
    };
    Err(Failure::new(format!("{why} add --force to continue")))
}

/// Reads the annotations, from the catalog if necessary: deleting must work while the shard has no leader.
async fn annotations_of(admin: &Admin, stored: &Stored) -> Result<Annotations, Error> {
    let name = stored.name();
    let listed = if let Stored::Topic(_) = stored {
        if let Ok(info) = tokio::time::timeout(SHARD_WAIT_MAX, admin.topic_info(name)).await {
            return Ok(info?.topic.annotations);
        }
        admin.list_topics().await?.into_iter().find(|one| one.name == name).map(|one| one.annotations)
    } else {
        if let Ok(info) = tokio::time::timeout(SHARD_WAIT_MAX, admin.queue_info(name)).await {
            return Ok(info?.queue.annotations);
        }
        admin.list_queues().await?.into_iter().find(|one| one.name == name).map(|one| one.annotations)
    };
    Ok(listed.unwrap_or_default())
}
