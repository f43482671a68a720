//! Attributes of subscriptions. Pure.

use phalanx_gateway::SettingEffect::{self, AsInOriginal, Refused};
use serde_json::Value;

use super::Subscription;
use crate::effect;
use crate::queue::{Arn, name};
use crate::sns::delivery_policy::DeliveryPolicy;
use crate::sns::filter::{FilterPolicy, Scope};
use crate::wire::input::shortened;
use crate::wire::json;

pub(in crate::sns) const FILTER_POLICY: &str = "FilterPolicy";
pub(super) const FILTER_POLICY_SCOPE: &str = "FilterPolicyScope";
pub(in crate::sns) const RAW_DELIVERY: &str = "RawMessageDelivery";
pub(in crate::sns) const REDRIVE_POLICY: &str = "RedrivePolicy";
pub(super) const DELIVERY_POLICY: &str = "DeliveryPolicy";
/// One attribute, bytes. All of them must fit a record.
const VALUE_BYTES_MAX: usize = 48 * 1024;

/// The attributes of a subscription, with their defaults and effects.
pub(crate) const ATTRIBUTES: &[(&str, &str, SettingEffect)] = &[
    (RAW_DELIVERY, "false", AsInOriginal),
    (FILTER_POLICY, "", AsInOriginal),
    (FILTER_POLICY_SCOPE, "MessageAttributes", AsInOriginal),
    (REDRIVE_POLICY, "", AsInOriginal),
    (DELIVERY_POLICY, "", AsInOriginal),
    ("ReplayPolicy", "", Refused("replay with `phalanx subscription seek`")),
    ("SubscriptionRoleArn", "", Refused("it is for Firehose")),
];

/// The attributes that have a syntax of their own.
pub(in crate::sns) struct Policies {
    pub(in crate::sns) filter: Option<FilterPolicy>,
    pub(in crate::sns) dead_letter_queue: Option<Arn>,
    pub(in crate::sns) delivery: DeliveryPolicy,
}

impl Subscription {
    /// Returns the value of an attribute, or its default.
    pub(in crate::sns) fn attribute(&self, name: &str) -> &str {
        let default =
            || ATTRIBUTES.iter().find(|(known, ..)| *known == name).map_or("", |(_, default, _)| default);
        self.attributes.get(name).map_or_else(default, String::as_str)
    }

    pub(in crate::sns) fn is_raw(&self) -> bool {
        self.attribute(RAW_DELIVERY).eq_ignore_ascii_case("true")
    }

    pub(in crate::sns) fn scope(&self) -> Scope {
        if self.attribute(FILTER_POLICY_SCOPE) == "MessageBody" { Scope::Body } else { Scope::Attributes }
    }

    /// An empty policy is removed. Afterwards, [`Self::policies`] says whether the policies are valid.
    pub(super) fn set_attribute(&mut self, name: &str, value: &str) -> Result<(), String> {
        let (.., effect) = ATTRIBUTES.iter().find(|(known, ..)| *known == name).ok_or("AttributeName")?;
        effect::check_supported(*effect, name, value)?;
        let refused = |advice: &str| Err(format!("{name}: Invalid value [{}]. {advice}", shortened(value)));
        let value = if name == RAW_DELIVERY { value.trim().to_ascii_lowercase() } else { value.to_owned() };
        match (name, value.as_str()) {
            (RAW_DELIVERY, "true" | "false") | (FILTER_POLICY_SCOPE, "MessageBody" | "MessageAttributes") => {
            }
            (RAW_DELIVERY, _) => return refused("Must be true or false."),
            (FILTER_POLICY_SCOPE, _) => return refused("Please use either MessageBody or MessageAttributes"),
            _ if value.len() > VALUE_BYTES_MAX => {
                return Err(format!("{name}: It has more than {VALUE_BYTES_MAX} bytes"));
            }
            _ => {}
        }
        if json::means_the_same(&value, "") {
            self.attributes.remove(name);
        } else {
            self.attributes.insert(name.to_owned(), value);
        }
        Ok(())
    }

    pub(in crate::sns) fn policies(&self) -> Result<Policies, String> {
        Ok(Policies {
            filter: FilterPolicy::parse(self.attribute(FILTER_POLICY), self.scope())?,
            dead_letter_queue: self.dead_letter_queue().map_err(|why| format!("{REDRIVE_POLICY}: {why}"))?,
            delivery: DeliveryPolicy::parse(self.attribute(DELIVERY_POLICY))?,
        })
    }

    /// Whether subscribing again asks for nothing new.
    pub(super) fn has_all_attributes_of(&self, wanted: &Self) -> bool {
        wanted.attributes.iter().all(|(name, value)| json::means_the_same(self.attribute(name), value))
    }

    pub(in crate::sns) fn dead_letter_queue(&self) -> Result<Option<Arn>, String> {
        let policy = json::object(self.attribute(REDRIVE_POLICY))?;
        if policy.is_empty() {
            return Ok(None);
        }
        let arn =
            policy.get("deadLetterTargetArn").and_then(Value::as_str).and_then(|text| text.parse().ok());
        let arn = arn.filter(Arn::is_queue).ok_or("deadLetterTargetArn is an invalid arn")?;
        let is_fifo = name::is_fifo(&arn.resource);
        if !is_fifo && self.queue().is_some_and(|queue| name::is_fifo(&queue.resource)) {
            return Err("must use a FIFO queue as DLQ for a FIFO Subscription to a FIFO Topic.".to_owned());
        }
        if is_fifo && !name::is_fifo(&self.topic_arn) {
            return Err("must use a standard queue as DLQ for a standard topic.".to_owned());
        }
        Ok(Some(arn))
    }
}
