//! Virtual hosts.

use phalanx_gateway::Caller;
use phalanx_gateway::objects::{Change, Definition, Detail, Object, ObjectError, ObjectId, Value};
use serde_json::json;

use super::{Result, VHOST, id_of, spec};
use crate::topology::records::HostSettings;
use crate::topology::{ROOT, Session, Topology};
use crate::{AmqpGateway, management};

pub(super) fn object(session: &Session) -> Object {
    Object::new(id_of(session, VHOST, session.vhost()))
        .with_field("default_queue_type", queue_type(&session.settings))
        .with_field("tags", Value::text_or_empty(&session.settings.tags.join(", ")))
        .with_field("description", Value::text_or_empty(&session.settings.description))
}

pub(super) fn describe(session: &Session, id: &ObjectId) -> Result<Detail> {
    (id.name == session.vhost())
        .then(|| Detail::new(object(session)))
        .ok_or_else(|| ObjectError::not_found(id))
}

pub(super) fn definition(name: &str, settings: &HostSettings) -> Definition {
    let members = json!({
        "description": Some(&settings.description).filter(|text| !text.is_empty()),
        "tags": settings.tags,
        "default_queue_type": queue_type(settings),
    });
    spec::write(VHOST, name, members)
}

/// `host` follows from the namespace, which `--namespace` may have replaced.
pub(super) async fn apply(
    topology: &Topology,
    caller: &Caller,
    host: &str,
    wanted: &Definition,
    is_dry_run: bool,
) -> Result<Change> {
    if wanted.name != host {
        return Err(ObjectError::Invalid(format!(
            "the virtual host of this namespace is {host:?}: change the name, or the namespace"
        )));
    }
    let settings =
        management::hosts::read(&spec::read(wanted, &["description", "tags", "default_queue_type"])?)?;
    let current = topology.hosts(caller).await?.get(host).map(|current| definition(host, current));
    let change = spec::change(current, &definition(host, &settings));
    match change {
        Change::Unchanged => {}
        _ if is_dry_run => _ = topology.plan_host(caller, host).await?,
        _ => _ = topology.put_host(caller, host, settings).await?,
    }
    Ok(change)
}

/// Deletes a virtual host only if it is empty, since a file may name its queues and omit the virtual host.
/// Otherwise resets it to the default settings, with which `export` does not list it.
pub(super) async fn remove(
    gateway: &AmqpGateway,
    caller: &Caller,
    session: &Session,
    id: &ObjectId,
) -> Result<()> {
    describe(session, id)?;
    let topology = gateway.topology();
    if topology.is_permanent(&id.name) || !session.is_host_empty().await? {
        topology.put_host(caller, &id.name, HostSettings::default()).await?;
        return Ok(());
    }
    Ok(management::hosts::delete(gateway, caller, session).await?)
}

/// Whether a file needs no definition of the virtual host: applying its contents creates it.
pub(super) fn is_implied(session: &Session, has_contents: bool) -> bool {
    session.settings == HostSettings::default() && (has_contents || session.vhost() == ROOT)
}

fn queue_type(settings: &HostSettings) -> &'static str {
    if settings.is_quorum_default { "quorum" } else { "classic" }
}
