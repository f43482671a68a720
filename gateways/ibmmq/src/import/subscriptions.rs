//! Imports `SUB` objects, each as a binding to a queue from the topic that carries all topic strings.

use phalanx_client::Conditions;
use phalanx_gateway_amqp10_kit::sql::{USE_DOUBLES, USE_JAVA_NUMBERS, jms};
use phalanx_gateway_amqp10_kit::topics::{self, TREE};
use phalanx_levels::Feature;

use super::{Change, Step, StepError, feed_name, if_found, refuse};
use crate::mqsc::{IfExists, Kind};

/// The topic object whose string is empty.
const ROOT_TOPIC: &str = "SYSTEM.BASE.TOPIC";

impl Step<'_> {
    pub(super) async fn import_subscription(&mut self) -> Result<Change, StepError> {
        if self.object.if_exists == IfExists::Alter {
            return Err(refuse("ALTER SUB needs its DEFINE in the same file"));
        }
        if self.object.text("DESTCLAS") == "MANAGED" {
            return Err(refuse("it is managed: let its program subscribe again, or give it a DEST"));
        }
        let mut conditions = self.conditions().await?;
        let destination = self.object.text("DEST");
        let target = self.local_queue(destination).await?;
        let target = target.ok_or_else(|| refuse(format!("DEST({destination}) is no local queue")))?;
        self.warn_if_alias("DEST", destination, &target);
        // In a real run, the new queue would have inherited the binding by now.
        let is_restored = self.is_dry_run && self.was_created(Kind::Local, &target);
        let name = binding_name(self.name);
        let admin = self.client.admin();
        let existing = if_found(admin.binding_info(TREE, &name).await)?;
        if let Some(other) = existing
            .as_ref()
            .filter(|info| (info.target_gone && !is_restored) || info.binding.target != target)
        {
            let former = &other.binding.target;
            return Err(refuse(format!("it may hold messages for {former}: delete its binding on {TREE}")));
        }
        // A selector that an earlier release has imported is unchanged, and keeps its meaning.
        if let Some(stored) = existing.as_ref().map(|info| &info.binding.conditions.filter)
            && let Ok(former) = jms::translate(self.object.text("SELECTOR"), false)
            && former == stored.trim_start_matches(USE_DOUBLES)
        {
            conditions.filter.clone_from(stored);
        }
        let change = self.decide(existing.as_ref().map(|info| info.binding.conditions == conditions))?;
        if let Some(kept) = existing.filter(|_| change == Change::None) {
            conditions = kept.binding.conditions;
        }
        let wanted = conditions.clone();
        match change {
            _ if self.is_dry_run => {}
            Change::Create => drop(admin.create_binding(TREE, &name, &target, wanted, None).await?),
            Change::Update => drop(admin.update_binding(TREE, &name, wanted, None).await?),
            Change::None => {}
        }
        match Box::pin(self.align_feed(&feed_name(&name), &conditions, &target)).await {
            Ok(true) if change == Change::None => return Ok(Change::Update),
            Ok(_) => {}
            Err(StepError::Refused(why)) => self
                .warnings
                .push(format!("it may miss what other protocols send to the topic of that name: {why}")),
            Err(unreachable) => return Err(unreachable),
        }
        Ok(change)
    }

    async fn conditions(&mut self) -> Result<Conditions, StepError> {
        let topic = self.full_topic_string().await?;
        let has_wildcards = topic.contains(['*', '?', '%']) || topics::has_wildcards(&topic);
        if self.object.text("WSCHEMA") == "CHAR" && has_wildcards {
            return Err(refuse("WSCHEMA(CHAR) is not supported: write the wildcards as + and #"));
        }
        let invalid = |error| refuse(format!("TOPICSTR: {error}"));
        // `a.*` is a wildcard to clients of Artemis, but not to IBM MQ.
        let pattern = match topic.split('/').any(|level| matches!(level, "+" | "#")) {
            true => topics::subscription(&topic).map_err(invalid)?.pattern,
            false => topics::routing_key(&topic).map_err(invalid)?,
        };
        let selector = self.object.text("SELECTOR");
        let has_options = !selector.trim().is_empty() && self.features.has(Feature::FilterOptions);
        let mut filter =
            jms::translate(selector, has_options).map_err(|why| refuse(format!("SELECTOR: {why}")))?;
        if has_options {
            filter.insert_str(0, USE_JAVA_NUMBERS);
        }
        Ok(Conditions { pattern, filter })
    }

    async fn full_topic_string(&mut self) -> Result<String, StepError> {
        let own = self.object.text("TOPICSTR");
        let object = self.object.text("TOPICOBJ");
        if matches!(object, "" | ROOT_TOPIC) {
            return Ok(own.to_owned());
        }
        let base = self.topic_string(object).await?;
        let base = base.ok_or_else(|| refuse(format!("TOPICOBJ({object}) does not exist")))?;
        if own.starts_with(&base) {
            self.warnings.push(format!("TOPICSTR repeats TOPICOBJ, so it subscribes to '{base}/{own}'"));
        }
        // IBM MQ adds the slash even if one is there.
        Ok(if own.is_empty() { base } else { format!("{base}/{own}") })
    }
}

/// The name of a binding has no slash. A stored format.
fn binding_name(subscription: &str) -> String {
    subscription.replace('%', "%25").replace('/', "%2F")
}

/// The reverse of [`binding_name`].
pub(crate) fn subscription_name(binding: &str) -> String {
    binding.replace("%2F", "/").replace("%25", "%")
}
