//! `AccessControl.ReadAudit`: merges the newest audit entries of all nodes.
//!
//! Only the node that a client called records the call, so the merge has no duplicates. Each node filters its
//! own entries by the caller's permissions.

use std::cmp::Reverse;

use futures::future::join_all;
use phalanx_proto::v1;
use tonic::Status;

use super::ask_node;
use crate::api::admin_call::{AdminCall, topic_of};
use crate::auth::audit::recent::{AuditEntry, ENTRY_TEXT_BYTES_MAX};
use crate::auth::authorize::{self, Action, Rule, Target, TargetKind};

type ReadAuditCall<'a> = AdminCall<'a, v1::ReadAuditRequest>;

/// Entries of a page unless the request says otherwise.
const PAGE_ENTRIES_DEFAULT: usize = 100;
/// Most entries of a page.
const PAGE_ENTRIES_MAX: usize = 1_000;
// Any client takes an answer of 4 MiB. The other fields of an entry are far shorter than its texts.
const _: () = assert!(PAGE_ENTRIES_MAX * 2 * ENTRY_TEXT_BYTES_MAX < 4 * 1024 * 1024);
/// The rule by which a caller is denied when it names a queue that it may not manage.
const READ_ABOUT_QUEUE: Rule =
    Rule { action: Action::Manage, target: TargetKind::Queue, ..authorize::READ_AUDIT };

/// Reads the entries of all nodes, or for a forwarded call only those of this node.
pub(super) async fn read(call: &ReadAuditCall<'_>) -> Result<v1::ReadAuditResponse, Status> {
    let state = call.state;
    let name = &call.request.name;
    let sees_all = may_manage(call, &Target::Cluster);
    let topic = topic_of(state, &call.namespace, name).unwrap_or_default();
    // Deny the call rather than return an empty page, which would suggest that nobody has changed the queue.
    if !name.is_empty() && !sees_all && !may_manage_queue(call, &call.namespace, [name, topic]) {
        state.admit(&call.caller, &READ_ABOUT_QUEUE, &Target::Queue { namespace: &call.namespace, name })?;
    }
    let limit = match call.request.limit as usize {
        0 => PAGE_ENTRIES_DEFAULT,
        limit => limit.min(PAGE_ENTRIES_MAX),
    };
    let mut page = own_page(call, sees_all, limit);
    if call.caller.is_forwarded {
        return Ok(page);
    }
    let others = state.peers.nodes().into_iter().filter(|node| *node != state.node());
    let asked = others.map(async |node| (node, ask_node::ask(call, &authorize::READ_AUDIT, node).await));
    for (node, answer) in join_all(asked).await {
        match answer {
            Ok(v1::ReadAuditResponse { entries, has_more, .. }) => {
                page.entries.extend(entries);
                page.has_more |= has_more;
            }
            Err(_) => page.silent_nodes.push(node),
        }
    }
    page.has_more |= keep_newest(&mut page.entries, limit);
    Ok(page)
}

fn own_page(call: &ReadAuditCall<'_>, sees_all: bool, limit: usize) -> v1::ReadAuditResponse {
    let v1::ReadAuditRequest { name, subject, before_us, .. } = &call.request;
    let is_about_name = |entry: &AuditEntry| {
        entry.namespace == call.namespace && (entry.name == *name || entry.topic == *name)
    };
    let matching = call.state.access.audit.recent(|entry| {
        (*before_us == 0 || entry.at_us < *before_us)
            && (subject.is_empty() || entry.subject == *subject)
            && (name.is_empty() || is_about_name(entry))
    });
    let mut visible = matching.iter().filter(|entry| {
        sees_all
            || entry.is_about_queue && may_manage_queue(call, &entry.namespace, [&entry.name, &entry.topic])
    });
    let entries =
        visible.by_ref().take(limit).map(|entry| entry_to_proto(call.state.node(), entry)).collect();
    v1::ReadAuditResponse { entries, silent_nodes: Vec::new(), has_more: visible.next().is_some() }
}

/// Sorts the entries and cuts them to a page. Returns whether any were cut.
///
/// The next page begins before the time of the last entry, so a page does not end between entries of two
/// nodes that have the same time. If they are all that it has, it exceeds `limit`.
fn keep_newest(entries: &mut Vec<v1::AuditEntry>, limit: usize) -> bool {
    entries.sort_by_key(|entry| (Reverse(entry.at_us), entry.node));
    let Some(first_cut_us) = entries.get(limit).map(|entry| entry.at_us) else { return false };
    let kept = match entries.partition_point(|entry| entry.at_us > first_cut_us) {
        0 => entries.partition_point(|entry| entry.at_us == first_cut_us),
        newer => newer,
    };
    !entries.split_off(kept).is_empty()
}

fn may_manage(call: &ReadAuditCall<'_>, target: &Target<'_>) -> bool {
    call.state.authorizer.authorize(&call.caller.principal, Action::Manage, target).is_ok()
}

/// Whether the caller manages a queue, or the topic that it belongs to. A user who creates and deletes
/// subscriptions may also read their entries.
fn may_manage_queue(call: &ReadAuditCall<'_>, namespace: &str, name_and_topic: [&str; 2]) -> bool {
    let mut names = name_and_topic.into_iter().filter(|name| !name.is_empty());
    names.any(|name| may_manage(call, &Target::Queue { namespace, name }))
}

fn entry_to_proto(node: u64, entry: &AuditEntry) -> v1::AuditEntry {
    v1::AuditEntry {
        at_us: entry.at_us,
        node,
        subject: entry.subject.clone(),
        address: entry.address.map(|address| address.to_string()).unwrap_or_default(),
        call: entry.call.to_owned(),
        namespace: entry.namespace.clone(),
        name: entry.name.clone(),
        detail: entry.detail.clone(),
        outcome: entry.outcome.to_owned(),
        count: entry.count,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(times_us: &[u64], limit: usize) -> (Vec<u64>, bool) {
        let entry = |at_us: &u64| v1::AuditEntry { at_us: *at_us, ..v1::AuditEntry::default() };
        let mut entries = times_us.iter().map(entry).collect();
        let has_more = keep_newest(&mut entries, limit);
        (entries.iter().map(|entry| entry.at_us).collect(), has_more)
    }

    #[test]
    fn a_page_does_not_end_between_entries_of_the_same_time() {
        assert_eq!(page(&[1, 3, 2], 3), (vec![3, 2, 1], false));
        assert_eq!(page(&[1, 3, 2], 2), (vec![3, 2], true));
        assert_eq!(page(&[2, 3, 2], 2), (vec![3], true));
        assert_eq!(page(&[2, 1, 2], 1), (vec![2, 2], true));
        assert_eq!(page(&[2, 2], 1), (vec![2, 2], false));
    }
}
