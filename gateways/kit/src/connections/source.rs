//! Connections and channels as objects.

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use phalanx_client::AccessAction;
use phalanx_objects::{
    Action, Detail, Field, Input, Inputs, Object, ObjectError, ObjectId, Outcome, Page, Query, Stored, Table,
    Value,
};

use super::{Connections, ConsumerState, Entry, HELD_UNKNOWN};
use crate::{Answer, Caller, ObjectSource, Resource};

const CLOSE: &str = "close";
const REASON: &str = "reason";
const DEFAULT_REASON: &str = "closed by an operator";
/// Longest reason for closing a connection. Together with a prefix, it must fit into an AMQP short string.
const REASON_BYTES_MAX: usize = 200;

/// What one caller may see of an entry.
struct View {
    object: Object,
    consumers: Vec<Arc<ConsumerState>>,
}

impl ObjectSource for Connections {
    fn list<'a>(&'a self, caller: &'a Caller, query: &'a Query) -> Answer<'a, Page> {
        let entries = self.entries(&|entry| entry.kind() == query.kind);
        let views = entries.iter().filter_map(|entry| self.view(caller, entry, query.stored.as_ref()));
        Box::pin(ready(Ok(query.page(views.map(|view| view.object)))))
    }

    fn describe<'a>(&'a self, caller: &'a Caller, id: &'a ObjectId) -> Answer<'a, Detail> {
        Box::pin(ready(self.detail(caller, id)))
    }

    fn act<'a>(
        &'a self,
        caller: &'a Caller,
        id: &'a ObjectId,
        action: &'a str,
        inputs: &'a Inputs,
        is_preview: bool,
    ) -> Answer<'a, Outcome> {
        Box::pin(ready(match action {
            CLOSE => self.close(caller, id, inputs, is_preview),
            _ => Err(ObjectError::no_action(id, action)),
        }))
    }
}

impl Connections {
    fn entries(&self, is_wanted: &dyn Fn(&Entry) -> bool) -> Vec<Arc<Entry>> {
        self.0.open.lock().values().filter(|entry| is_wanted(entry)).cloned().collect()
    }

    fn find(&self, caller: &Caller, id: &ObjectId) -> Result<(Arc<Entry>, View), ObjectError> {
        let entry = self.entries(&|entry| entry.name == id.name).pop();
        let view = entry.as_ref().and_then(|entry| self.view(caller, entry, None));
        entry.zip(view.filter(|view| view.object.id == *id)).ok_or_else(|| ObjectError::not_found(id))
    }

    fn may_close(&self, caller: &Caller, id: &ObjectId) -> bool {
        self.0.callers.allows(caller, AccessAction::Manage, Resource::Namespace(&id.namespace), None)
    }

    /// Returns the caller's view of an entry. With `only`, the row counts just the messages held from that
    /// queue.
    fn view(&self, caller: &Caller, entry: &Entry, only: Option<&Stored>) -> Option<View> {
        let id = self.id_of(entry);
        let may_observe = |resource| self.0.callers.allows(caller, AccessAction::Observe, resource, None);
        let all: Vec<_> = entry.state.lock().consumers.values().cloned().collect();
        let mut consumers = Vec::new();
        for consumer in all.iter().filter(|consumer| only.is_none_or(|only| *only == consumer.stored)) {
            if may_observe(Resource::Name { namespace: &id.namespace, name: consumer.stored.name() }) {
                consumers.push(Arc::clone(consumer));
            }
        }
        let state = entry.connection().state.lock();
        let is_own = caller.name.is_some() && caller.identity() == state.caller_name.as_deref();
        let user = state.user.clone();
        let client_name = state.client_name.clone();
        drop(state);
        if consumers.is_empty() && !is_own && !may_observe(Resource::Cluster) && !self.may_close(caller, &id)
        {
            return None;
        }
        let address = entry.address.map(|address| address.to_string()).unwrap_or_default();
        let held = consumers.iter().map(|consumer| consumer.held()).sum();
        let mut object = Object::new(id)
            .with_field("client_name", Value::text_or_empty(&client_name))
            .with_field("user", Value::text_or_empty(&user))
            .with_field("address", Value::text_or_empty(&address))
            .with_field("node", self.0.node_id.to_string())
            .with_field("since", Value::Time(entry.since_ms))
            .with_field("consumers", consumers.len() as u64)
            .with_field("held", Value::count_or_unknown(held));
        object.aliases = [client_name, address].into_iter().filter(|alias| !alias.is_empty()).collect();
        object.parent = entry.parent.as_ref().map(|parent| self.id_of(parent));
        object.stored = consumers.iter().map(|consumer| consumer.stored.clone()).collect();
        object.stored.sort();
        object.stored.dedup();
        Some(View { object, consumers })
    }

    fn detail(&self, caller: &Caller, id: &ObjectId) -> Result<Detail, ObjectError> {
        let (entry, view) = self.find(caller, id)?;
        let mut channels = Table::new("Channels");
        for channel in self.entries(&|other| other.parent.as_ref().is_some_and(|of| Arc::ptr_eq(of, &entry)))
        {
            if let Some(View { mut object, .. }) = self.view(caller, &channel, None) {
                object.fields.retain(|field| matches!(&*field.key, "since" | "consumers" | "held"));
                object.fields.insert(0, Field::new("channel", object.id));
                channels.push(object.fields);
            }
        }
        let mut detail =
            Detail::new(view.object).with_table(consumer_table(&view.consumers)).with_table(channels);
        detail.tables.retain(|table| !table.rows.is_empty());
        detail.facts.clone_from(&entry.state.lock().facts);
        if self.may_close(caller, id) {
            let reason = Input::new(REASON, "Reason")
                .with_hint("The client is told, if its protocol allows")
                .with_default(DEFAULT_REASON);
            detail
                .actions
                .push(Action::new(CLOSE, format!("Close {}", id.kind)).with_input(reason).with_change(true));
        }
        Ok(detail)
    }

    fn close(
        &self,
        caller: &Caller,
        id: &ObjectId,
        inputs: &Inputs,
        is_preview: bool,
    ) -> Result<Outcome, ObjectError> {
        let (entry, view) = self.find(caller, id)?;
        let ObjectId { kind, namespace, name, .. } = id;
        if !self.may_close(caller, id) {
            return Err(ObjectError::Denied(format!(
                "closing a {kind} needs the right to manage namespace {namespace}"
            )));
        }
        if let Some(key) = inputs.keys().find(|key| *key != REASON) {
            return Err(ObjectError::Invalid(format!("{CLOSE} takes only {REASON}, not {key:?}")));
        }
        let reason = inputs.get(REASON).map(|reason| reason.trim()).filter(|reason| !reason.is_empty());
        let reason = reason.unwrap_or(DEFAULT_REASON);
        if reason.len() > REASON_BYTES_MAX {
            return Err(ObjectError::Invalid(format!("a reason has at most {REASON_BYTES_MAX} bytes")));
        }
        if !is_preview {
            entry.close_reason.get_or_init(|| reason.to_owned());
            entry.closing.cancel();
        }
        let verb = if is_preview { "Would close" } else { "Closed" };
        let mut outcome = Outcome::new(format!("{verb} {kind} {name}."));
        if !view.consumers.is_empty() {
            outcome.tables.push(consumer_table(&view.consumers));
        }
        Ok(outcome)
    }
}

impl ConsumerState {
    fn held(&self) -> Option<u64> {
        Some(self.held_count.load(Ordering::Relaxed)).filter(|count| *count != HELD_UNKNOWN)
    }
}

fn consumer_table(consumers: &[Arc<ConsumerState>]) -> Table {
    Table::new("Consumers").with_rows(consumers.iter().map(|consumer| {
        vec![
            Field::new("source", consumer.stored.clone()),
            Field::new("consumer", Value::text_or_empty(&consumer.label)),
            Field::new("held", Value::count_or_unknown(consumer.held())),
        ]
    }))
}
