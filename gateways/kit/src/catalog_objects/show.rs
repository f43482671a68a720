//! Lists, the page of an object, and the preview of its deletion.

use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{AccessAction, QueueStats};
use phalanx_objects::{
    Action, Detail, Field, Object, ObjectError, ObjectId, Outcome, Page, Query, Section, Stored,
    TABLE_ROWS_MAX, Table, Value,
};
use serde_json::Value as Json;
use tokio::time::{Instant, timeout_at};

use super::{CONCURRENT_READS_MAX, CatalogObjects, DELETE, Selection, Viewer};
use crate::Caller;
use crate::push::without_password;

/// Counts that take longer, as on a shard without a quorum, are unknown.
const COUNTS_WAIT: Duration = Duration::from_secs(3);

impl CatalogObjects {
    pub(super) async fn page(&self, caller: &Caller, query: &Query) -> Result<Page, ObjectError> {
        let selection = Selection { kind: &query.kind, name: None, query: Some(query) };
        let mut objects = Vec::new();
        let is_wanted = |one: &Object| query.matches(one) && (!query.only_trouble || one.trouble.is_some());
        for viewer in self.viewers(caller, query).await? {
            let entries = self.catalog.entries(&viewer, selection).await?;
            objects.extend(entries.into_iter().map(|entry| entry.object).filter(is_wanted));
            if objects.len() > query.limit.max(1) {
                break;
            }
        }
        let mut page = query.page(objects);
        self.add_counts(caller, &mut page.objects).await;
        Ok(page)
    }

    /// One for each namespace that the query has to search, in the order of pages.
    async fn viewers(&self, caller: &Caller, query: &Query) -> Result<Vec<Viewer>, ObjectError> {
        if query.only_trouble && !self.catalog.reports_trouble(&query.kind) {
            return Ok(Vec::new());
        }
        let mut scope = query.clone().with_only_trouble(false);
        let mut viewers = Viewer::all(self.protocol, &self.callers, caller, &scope).await?;
        if query.namespace.is_none() {
            for namespace in self.catalog.further_namespaces(&query.kind).await? {
                scope.namespace = Some(namespace);
                viewers.extend(Viewer::all(self.protocol, &self.callers, caller, &scope).await?);
            }
            viewers.sort_by(|one, other| one.namespace().cmp(other.namespace()));
            viewers.dedup_by(|one, other| one.namespace() == other.namespace());
        }
        Ok(viewers)
    }

    pub(super) async fn detail(&self, caller: &Caller, id: &ObjectId) -> Result<Detail, ObjectError> {
        let viewer = self.viewer(caller, &id.namespace);
        let entry = self.get(&viewer, id).await?;
        let mut detail = Detail::new(entry.object);
        detail.facts = entry.facts;
        detail.edges = entry.edges;
        for (key, json) in &entry.spec {
            add_setting(&mut detail, key, json);
        }
        self.add_counts(caller, std::slice::from_mut(&mut detail.object)).await;
        if let Some(query) = self.subscriptions_of(&detail.object) {
            let selection = Selection { kind: &query.kind, name: None, query: Some(&query) };
            let children = self.catalog.entries(&viewer, selection).await?.into_iter();
            let edges = children.filter(|child| query.matches(&child.object)).flat_map(|child| child.edges);
            detail.edges.extend(edges.take(TABLE_ROWS_MAX));
        }
        // The preview explains a conflict.
        if let Ok(()) | Err(ObjectError::Conflict(_)) =
            self.catalog.remove(&viewer, &detail.object, true).await
        {
            detail.actions.push(Action::new(DELETE, format!("Delete {}", id.kind)).with_change(true));
        }
        detail.actions.extend(self.catalog.send_action(&viewer, &detail.object).ok());
        Ok(detail)
    }

    pub(super) async fn delete(
        &self,
        caller: &Caller,
        id: &ObjectId,
        is_preview: bool,
    ) -> Result<Outcome, ObjectError> {
        let viewer = self.viewer(caller, &id.namespace);
        let mut object = self.get(&viewer, id).await?.object;
        self.add_counts(caller, std::slice::from_mut(&mut object)).await;
        self.catalog.remove(&viewer, &object, is_preview).await?;
        let (verb, title) = if is_preview { ("Would delete", "It has") } else { ("Deleted", "It had") };
        let mut table = Table::new(title);
        table.push(object.fields);
        Ok(Outcome::new(format!("{verb} {} {}.", id.kind, object.id.name)).with_table(table))
    }

    fn subscriptions_of(&self, object: &Object) -> Option<Query> {
        let kind = self.kinds.iter().find(|kind| kind.section == Section::Subscriptions)?;
        matches!(object.stored[..], [Stored::Topic(_)])
            .then(|| Query::new(kind.name).with_parent(object.id.clone()))
    }

    async fn add_counts(&self, caller: &Caller, objects: &mut [Object]) {
        let deadline = Instant::now() + COUNTS_WAIT;
        for some in objects.chunks_mut(CONCURRENT_READS_MAX) {
            join_all(
                some.iter_mut().map(|one| add_counts(self.viewer(caller, &one.id.namespace), one, deadline)),
            )
            .await;
        }
    }
}

async fn add_counts(viewer: Viewer, object: &mut Object, deadline: Instant) {
    let mut add = |key: &str, value: Option<Value>| {
        object.fields.push(Field::new(key, value.unwrap_or(Value::Unknown)))
    };
    match &object.stored[..] {
        [] => {}
        [Stored::Topic(name)] => {
            let info = timeout_at(deadline, viewer.client.admin().topic_info(name)).await;
            let info = info.as_ref().ok().and_then(|info| info.as_ref().ok());
            add("subscriptions", info.map(|info| info.subscriptions.into()));
            add("messages", info.map(|info| info.stored.into()));
            add("bytes", info.map(|info| Value::Bytes(info.bytes)));
        }
        [queue, dead_letters @ ..] => {
            let stats = read_stats(&viewer, queue, deadline).await;
            add("waiting", stats.as_ref().map(|stats| stats.waiting.into()));
            add("held", stats.as_ref().map(|stats| stats.in_flight.into()));
            add("sent_per_second", stats.map(|stats| Value::Rate(stats.sent_per_second)));
            if let [queue] = dead_letters {
                let stats = read_stats(&viewer, queue, deadline).await;
                add(
                    "dead_letters",
                    stats.map(|stats| (stats.waiting + stats.in_flight + stats.parked).into()),
                );
            }
        }
    }
}

async fn read_stats(viewer: &Viewer, queue: &Stored, deadline: Instant) -> Option<QueueStats> {
    viewer.require(AccessAction::Observe, queue.name()).ok()?;
    timeout_at(deadline, viewer.client.admin().queue_stats_of(queue.name())).await.ok()?.ok()
}

/// A list of tables becomes a table, and a table gives a fact for each of its keys.
fn add_setting(detail: &mut Detail, key: &str, json: &Json) {
    match json {
        Json::Object(members) if !members.is_empty() => {
            for (name, member) in members {
                detail.facts.push(Field::new(format!("{key}.{name}"), cell(member)));
            }
        }
        Json::Array(rows) if rows.first().is_some_and(Json::is_object) => {
            let mut columns = Vec::new();
            for (column, _) in rows.iter().filter_map(Json::as_object).flatten() {
                if !columns.contains(&column) {
                    let names_row = column.ends_with("Name") || column.ends_with("Id");
                    columns.insert(if names_row { 0 } else { columns.len() }, column);
                }
            }
            let mut table = Table::new(Field::new(key, Value::Empty).heading());
            for row in rows {
                table.push(columns.iter().map(|column| Field::new(*column, cell(&row[column]))).collect());
            }
            detail.tables.push(table);
        }
        _ => detail.facts.push(Field::new(key, cell(json))),
    }
}

fn cell(json: &Json) -> Value {
    match json {
        Json::Null => Value::Empty,
        Json::Bool(flag) => Value::Flag(*flag),
        Json::String(text) => Value::text_or_empty(&without_password(text)),
        _ => json.as_u64().map_or_else(|| json.to_string().into(), Value::Count),
    }
}
