//! `phalanx audit`: the newest entries of the audit log, from all nodes.

use std::collections::BTreeSet;
use std::time::SystemTime;

use phalanx_client::{AuditEntry, AuditQuery};
use serde::Serialize;

use crate::args::{AuditArgs, CommonArgs};
use crate::command::connect;
use crate::terminal::messages::print::unix_ms;
use crate::terminal::output::{Outcome, duration, note, show, table, thousands};

/// The entries, as `--output json` shows them.
#[derive(Default, Serialize)]
struct AuditJson {
    /// Newest first.
    entries: Vec<EntryJson>,
    silent_nodes: BTreeSet<u64>,
    has_more: bool,
}

#[derive(Serialize)]
struct EntryJson {
    at_ms: u64,
    node: u64,
    subject: String,
    address: String,
    call: String,
    namespace: String,
    name: String,
    detail: String,
    outcome: String,
    count: u64,
}

impl From<AuditEntry> for EntryJson {
    fn from(entry: AuditEntry) -> Self {
        let AuditEntry { at, node, subject, address, call, namespace, name, detail, outcome, count, .. } =
            entry;
        Self { at_ms: unix_ms(at), node, subject, address, call, namespace, name, detail, outcome, count }
    }
}

/// Runs `phalanx audit`.
pub async fn run(args: AuditArgs, common: &CommonArgs) -> Outcome {
    let admin = connect(common).await?.admin();
    let mut found = AuditJson::default();
    let mut query = AuditQuery::default();
    query.name = args.name.unwrap_or_default();
    query.subject = args.by.unwrap_or_default();
    query.limit = args.count;
    while query.limit > 0 {
        let page = admin.read_audit(&query).await?;
        query.before = page.entries.last().map(|last| last.at);
        query.limit = if page.has_more { query.limit.saturating_sub(page.entries.len() as u32) } else { 0 };
        found.entries.extend(page.entries.into_iter().map(EntryJson::from));
        found.silent_nodes.extend(page.silent_nodes);
        found.has_more = page.has_more;
    }
    for node in &found.silent_nodes {
        note(&format!(
            "the entries of node {node} are missing: it does not answer, or runs an older version"
        ));
    }
    show(common.output, &found, || text(&found))
}

fn text(found: &AuditJson) -> String {
    if found.entries.is_empty() {
        return "no entries; a node knows only those since its start".to_owned();
    }
    let now_ms = unix_ms(SystemTime::now());
    let row = |entry: &EntryJson| {
        let times =
            if entry.count > 1 { format!(" ({} times)", thousands(entry.count)) } else { String::new() };
        vec![
            format!("{} ago", duration(now_ms.saturating_sub(entry.at_ms))),
            entry.subject.clone(),
            entry.address.clone(),
            format!("{}{times}", entry.call),
            entry.namespace.clone(),
            entry.name.clone(),
            entry.outcome.clone(),
            entry.detail.clone(),
        ]
    };
    let head = ["when", "who", "from", "call", "namespace", "name", "outcome", "detail"];
    let more = if found.has_more { "\nthere are older entries: raise --count" } else { "" };
    table(&head, found.entries.iter().map(row).collect()) + more
}
