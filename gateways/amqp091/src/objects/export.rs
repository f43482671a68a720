//! Exports the durable objects of a virtual host. `apply --prune` deletes only what is listed here.

use std::collections::{BTreeMap, HashMap, HashSet};

use phalanx_gateway::objects::Export;

use super::{Result, bindings, counted, exchanges, hosts, policies, queues, streams};
use crate::topology::records::{Binding, Exchange};
use crate::topology::{DeclaredQueue, Destination, Session, is_client_queue, list_streams};

/// Names in one line about what is left out.
const NAMES_MAX: usize = 5;

pub(super) async fn all_of(session: &Session) -> Result<Export> {
    // Bindings are read first, so that the file has both ends of each.
    let bindings = session.bindings().list().await?;
    let exchanges = session.exchanges().list().await?;
    let mut left_out = BTreeMap::<_, Vec<String>>::new();
    let mut lasting = HashSet::new();
    let mut queue_definitions = Vec::new();
    for queue in session.client().admin().extended().list_queues().await? {
        if let Some(declared) = DeclaredQueue::of(&queue).filter(|_| is_client_queue(&queue.name)) {
            if let Some(reason) = queues::why_transient(&queue.name, &declared) {
                left_out.entry(("queue", reason)).or_default().push(queue.base.name);
                continue;
            }
            queue_definitions.push(queues::definition(session, &queue, &declared));
        } else if queue.name.starts_with('~') || !queue.owner.is_empty() {
            continue;
        }
        lasting.insert(Destination::Queue(queue.base.name));
    }
    for stream in list_streams(session.client(), session.features()).await? {
        queue_definitions
            .extend(DeclaredQueue::of_stream(&stream).map(|one| streams::definition(&stream, &one)));
        lasting.insert(Destination::Queue(stream.base.name));
    }
    add_lasting_exchanges(&mut lasting, &exchanges, &bindings);
    let lasts = |exchange: &String| lasting.contains(&Destination::Exchange(exchange.clone()));
    let mut definitions: Vec<_> = session.policies().list().await?.iter().map(policies::definition).collect();
    for exchange in exchanges.iter().filter(|exchange| !exchanges::is_predeclared(exchange)) {
        if lasts(&exchange.name) {
            definitions.push(exchanges::definition(exchange));
        } else {
            let reason = "auto-delete, without a lasting binding";
            left_out.entry(("exchange", reason)).or_default().push(exchange.name.clone());
        }
    }
    definitions.append(&mut queue_definitions);
    for binding in &bindings {
        let definition = bindings::definition(binding);
        if lasts(&binding.source) && lasting.contains(&binding.destination) {
            definitions.push(definition);
        } else {
            left_out.entry(("binding", "the destination is temporary")).or_default().push(definition.name);
        }
    }
    if !hosts::is_implied(session, !definitions.is_empty()) {
        definitions.insert(0, hosts::definition(session.vhost(), &session.settings));
    }
    let mut export = Export::new(definitions);
    for ((noun, reason), names) in left_out {
        let more = if names.len() > NAMES_MAX { ", and more" } else { "" };
        let named = names[..names.len().min(NAMES_MAX)].join(", ");
        export.left_out.push(format!("{} ({reason}): {named}{more}", counted(names.len(), noun)));
    }
    Ok(export)
}

/// An auto-delete exchange lasts as long as any destination of its bindings does.
fn add_lasting_exchanges(lasting: &mut HashSet<Destination>, exchanges: &[Exchange], bindings: &[Binding]) {
    let permanent = exchanges.iter().filter(|exchange| !exchange.auto_delete);
    lasting.extend(permanent.map(|exchange| Destination::Exchange(exchange.name.clone())));
    let existing: HashSet<_> = exchanges.iter().map(|exchange| &exchange.name).collect();
    let mut sources = HashMap::<_, Vec<_>>::new();
    for binding in bindings.iter().filter(|binding| existing.contains(&binding.source)) {
        sources
            .entry(binding.destination.clone())
            .or_default()
            .push(Destination::Exchange(binding.source.clone()));
    }
    let mut pending: Vec<_> = lasting.iter().cloned().collect();
    while let Some(destination) = pending.pop() {
        let found = sources.remove(&destination).unwrap_or_default();
        pending.extend(found.into_iter().filter(|source| lasting.insert(source.clone())));
    }
}
