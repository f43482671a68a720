//! Imports `QALIAS` and `TOPIC` objects as records, and resolves the names in attributes.

use phalanx_client::ResourceKind;
use phalanx_gateway_amqp10_kit::names::{ALIAS_KIND, Alias, TOPIC_OBJECT_KIND};
use phalanx_gateway_amqp10_kit::topics;

use super::{Change, Step, StepError, if_found, refuse};
use crate::mqsc::{IfExists, Kind};

impl Step<'_> {
    pub(super) async fn import_topic(&self) -> Result<Change, StepError> {
        let existing = self.record(TOPIC_OBJECT_KIND, self.name).await?;
        let topic = self.object.get("TOPICSTR").or(self.altered(existing.as_deref())?).unwrap_or_default();
        topics::routing_key(topic).map_err(|error| refuse(format!("TOPICSTR: {error}")))?;
        self.write_record(TOPIC_OBJECT_KIND, topic, existing.as_deref()).await
    }

    pub(super) async fn import_alias(&mut self) -> Result<Change, StepError> {
        if self.was_created(Kind::Local, self.name)
            || if_found(self.client.admin().kind_of(self.name).await)?.is_some()
        {
            return Err(refuse("a queue or topic has that name"));
        }
        let existing = self.record(ALIAS_KIND, self.name).await?;
        let (target_type, target) = match self.altered(existing.as_deref())?.and_then(Alias::from_record) {
            Some(Alias::TopicObject(name)) => ("TOPIC", name),
            Some(Alias::Queue(name)) => ("QUEUE", name),
            None => ("QUEUE", String::new()),
        };
        let target = self.object.get("TARGET").unwrap_or(&target);
        let (alias, exists) = match self.object.get("TARGTYPE").unwrap_or(target_type) {
            _ if target.is_empty() => return Err(refuse("it has no TARGET")),
            "TOPIC" => (Alias::TopicObject(target.to_owned()), self.topic_string(target).await?.is_some()),
            _ => (Alias::Queue(target.to_owned()), self.has_queue(target).await?),
        };
        if !exists {
            self.warnings.push(format!("it cannot be used until TARGET({target}) exists here"));
        }
        self.write_record(ALIAS_KIND, &alias.to_record(), existing.as_deref()).await
    }

    /// The local queue with this name, or behind this alias.
    pub(super) async fn local_queue(&self, name: &str) -> Result<Option<String>, StepError> {
        let alias = match self.definitions.find(Kind::Alias, name).filter(|one| one.get("TARGET").is_some()) {
            _ if name.is_empty() => None,
            _ if self.has_queue(name).await? => return Ok(Some(name.to_owned())),
            Some(alias) if alias.text("TARGTYPE") == "TOPIC" => None,
            Some(alias) => Some(Alias::Queue(alias.text("TARGET").to_owned())),
            None => self.record(ALIAS_KIND, name).await?.as_deref().and_then(Alias::from_record),
        };
        Ok(match alias {
            Some(Alias::Queue(target)) if self.has_queue(&target).await? => Some(target),
            _ => None,
        })
    }

    /// Reports an attribute that names an alias. Settings and bindings can only name the queue behind it.
    pub(super) fn warn_if_alias(&mut self, attribute: &str, name: &str, target: &str) {
        if name != target {
            self.warnings
                .push(format!("{attribute}({name}) is stored as {target}, and will not follow the alias"));
        }
    }

    pub(super) async fn topic_string(&self, object: &str) -> Result<Option<String>, StepError> {
        match self.definitions.find(Kind::Topic, object).and_then(|topic| topic.get("TOPICSTR")) {
            Some(topic) => Ok(Some(topic.to_owned())),
            None => self.record(TOPIC_OBJECT_KIND, object).await,
        }
    }

    pub(super) async fn record(&self, kind: &str, name: &str) -> Result<Option<String>, StepError> {
        let record = self.client.records().get(kind, name).await?;
        Ok(record.map(|record| String::from_utf8_lossy(&record.value).into_owned()))
    }

    async fn has_queue(&self, name: &str) -> Result<bool, StepError> {
        Ok(self.was_created(Kind::Local, name)
            || if_found(self.client.admin().kind_of(name).await)? == Some(ResourceKind::Queue))
    }

    /// The record that an `ALTER` starts from.
    fn altered<'a>(&self, existing: Option<&'a str>) -> Result<Option<&'a str>, StepError> {
        if existing.is_none() {
            self.decide(None)?;
        }
        Ok(existing.filter(|_| self.object.if_exists == IfExists::Alter))
    }

    async fn write_record(
        &self,
        kind: &str,
        value: &str,
        existing: Option<&str>,
    ) -> Result<Change, StepError> {
        let change = self.decide(existing.map(|existing| existing == value))?;
        if change != Change::None && !self.is_dry_run {
            self.client.records().put(kind, self.name, value.to_owned(), None).await?;
        }
        Ok(change)
    }
}
