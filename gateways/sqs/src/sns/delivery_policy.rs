//! `DeliveryPolicy`: how an HTTP endpoint is called. Pure. The members have the names of SNS.

use std::num::NonZeroU32;
use std::time::Duration;

use http::HeaderValue;
use phalanx_gateway::push::{Growth, RetrySchedule};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::wire::{json, without_empty};

const RETRIES_MAX: u32 = 100;
const DELAY_SECONDS_MAX: u64 = 3_600;
pub(super) const CONTENT_TYPE_DEFAULT: &str = "text/plain; charset=UTF-8";

/// The policy of a subscription, or the defaults that a topic has for it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct DeliveryPolicy {
    #[serde(rename = "healthyRetryPolicy", alias = "defaultHealthyRetryPolicy")]
    retry: Option<RetryPolicy>,
    #[serde(rename = "throttlePolicy", alias = "defaultThrottlePolicy")]
    throttle: Option<ThrottlePolicy>,
    #[serde(rename = "requestPolicy", alias = "defaultRequestPolicy")]
    request: Option<RequestPolicy>,
    #[serde(rename = "disableSubscriptionOverrides")]
    is_final: bool,
}

/// The policy of a topic.
#[derive(Debug, Default, Deserialize)]
pub(super) struct TopicPolicy {
    http: Option<DeliveryPolicy>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct RetryPolicy {
    min_delay_target: u64,
    max_delay_target: u64,
    num_retries: u32,
    num_max_delay_retries: u32,
    num_no_delay_retries: u32,
    num_min_delay_retries: u32,
    backoff_function: String,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ThrottlePolicy {
    max_receives_per_second: NonZeroU32,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct RequestPolicy {
    header_content_type: String,
}

impl TopicPolicy {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let policy: Self = read(text)?;
        policy.http.as_ref().map_or(Ok(()), DeliveryPolicy::check)?;
        Ok(policy)
    }

    /// What counts for a subscription that has the policy `own`.
    pub(super) fn apply(&self, own: &DeliveryPolicy) -> DeliveryPolicy {
        let defaults = self.http.clone().unwrap_or_default();
        if defaults.is_final {
            return defaults;
        }
        DeliveryPolicy {
            retry: own.retry.clone().or(defaults.retry),
            throttle: own.throttle.clone().or(defaults.throttle),
            request: own.request.clone().or(defaults.request),
            is_final: false,
        }
    }

    pub(super) fn effective_json(&self) -> Value {
        let policy = self.http.clone().unwrap_or_default();
        without_empty(json!({ "http": {
            "defaultRequestPolicy": { "headerContentType": policy.content_type() },
            "defaultHealthyRetryPolicy": policy.retry.unwrap_or_default(),
            "defaultThrottlePolicy": policy.throttle,
            "disableSubscriptionOverrides": policy.is_final,
        }}))
    }
}

impl DeliveryPolicy {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let policy: Self = read(text)?;
        policy.check().map(|()| policy)
    }

    pub(super) fn schedule(&self) -> RetrySchedule {
        self.retry.clone().unwrap_or_default().schedule().expect("a policy is checked when it is read")
    }

    /// The least time from one request to the next.
    pub(super) fn request_gap(&self) -> Duration {
        self.throttle
            .as_ref()
            .map_or(Duration::ZERO, |limit| Duration::from_secs(1) / limit.max_receives_per_second.get())
    }

    pub(super) fn content_type(&self) -> &str {
        self.request.as_ref().map_or(CONTENT_TYPE_DEFAULT, |request| &request.header_content_type)
    }

    pub(super) fn effective_json(&self) -> Value {
        json!({
            "healthyRetryPolicy": self.retry.clone().unwrap_or_default(),
            "sicklyRetryPolicy": null,
            "throttlePolicy": self.throttle,
            "requestPolicy": { "headerContentType": self.content_type() },
            "guaranteed": false,
        })
    }

    fn check(&self) -> Result<(), String> {
        HeaderValue::from_bytes(self.content_type().as_bytes())
            .map_err(|_| "DeliveryPolicy: headerContentType is not valid")?;
        self.retry
            .as_ref()
            .map(RetryPolicy::schedule)
            .transpose()
            .map(drop)
            .map_err(|why| format!("DeliveryPolicy: {why}"))
    }
}

impl RetryPolicy {
    fn schedule(&self) -> Result<RetrySchedule, String> {
        if ![1, self.min_delay_target, self.max_delay_target, DELAY_SECONDS_MAX].is_sorted() {
            return Err(format!(
                "it must hold that 1 <= minDelayTarget <= maxDelayTarget <= {DELAY_SECONDS_MAX}"
            ));
        }
        let phases = [self.num_no_delay_retries, self.num_min_delay_retries, self.num_max_delay_retries];
        let rest = phases.into_iter().try_fold(self.num_retries, u32::checked_sub);
        let mut schedule = RetrySchedule::default();
        schedule.growing_count = rest.filter(|_| self.num_retries <= RETRIES_MAX).ok_or_else(|| {
            format!("numRetries must include all other retries, and be at most {RETRIES_MAX}")
        })?;
        schedule.delay_min = Duration::from_secs(self.min_delay_target);
        schedule.delay_max = Duration::from_secs(self.max_delay_target);
        schedule.immediate_count = self.num_no_delay_retries;
        schedule.short_count = self.num_min_delay_retries;
        schedule.long_count = self.num_max_delay_retries;
        schedule.growth = match self.backoff_function.to_ascii_lowercase().as_str() {
            "linear" => Growth::Linear,
            "arithmetic" => Growth::Quadratic,
            "geometric" | "exponential" => Growth::Exponential,
            _ => {
                return Err("backoffFunction must be linear, arithmetic, geometric or exponential".to_owned());
            }
        };
        Ok(schedule)
    }
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            min_delay_target: 20,
            max_delay_target: 20,
            num_retries: 3,
            num_max_delay_retries: 0,
            num_no_delay_retries: 0,
            num_min_delay_retries: 0,
            backoff_function: "linear".to_owned(),
        }
    }
}

/// SNS writes `null` for what is not set, and tools send that back.
fn read<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let members = json::object(text).map_err(|why| format!("DeliveryPolicy: {why}"))?;
    serde_json::from_value(without_empty(members.into())).map_err(|error| format!("DeliveryPolicy: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_overrides_its_topic_unless_that_forbids_it() {
        let own = DeliveryPolicy::parse(r#"{"healthyRetryPolicy":{"numRetries":0},"throttlePolicy":null}"#)
            .unwrap();
        for (is_final, delay) in [(false, None), (true, Some(Duration::from_secs(20)))] {
            let defaults = json!({
                "defaultThrottlePolicy": { "maxReceivesPerSecond": 4 },
                "disableSubscriptionOverrides": is_final,
            });
            let effective = TopicPolicy::parse(&json!({ "http": defaults }).to_string()).unwrap().apply(&own);
            assert_eq!(effective.schedule().delay_after(1), delay);
            assert_eq!(effective.request_gap(), Duration::from_millis(250));
        }
    }

    #[test]
    fn a_wrong_member_is_named() {
        for (member, value) in [("minDelayTarget", 21), ("numRetries", 101), ("numRetrys", 1)] {
            let text = json!({ "healthyRetryPolicy": { member: value } }).to_string();
            assert!(DeliveryPolicy::parse(&text).unwrap_err().contains(member));
        }
    }
}
