//! `RedrivePolicy`: where messages go that were received too often. `RedriveAllowPolicy`: from where they
//! may come.

use serde_json::Value;

use super::Arn;

/// Bounds of `maxReceiveCount`.
const RECEIVE_COUNT_MAX: u32 = 1_000;

/// The policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedrivePolicy {
    /// The dead-letter queue.
    pub target: Arn,
    /// Deliveries after which a message goes there.
    pub receive_count_max: u32,
}

/// The names of the queues that may use a dead-letter queue. `None`: all.
pub(super) struct AllowedSources(Option<Vec<String>>);

impl AllowedSources {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let policy = Value::from(crate::wire::json::object(text).map_err(|_| "It is not a valid JSON map.")?);
        let name_in = |arn: &Value| Some(arn.as_str()?.parse::<Arn>().ok()?.resource);
        match policy["redrivePermission"].as_str() {
            None | Some("allowAll") => Ok(Self(None)),
            Some("denyAll") => Ok(Self(Some(Vec::new()))),
            Some("byQueue") => {
                let names =
                    policy["sourceQueueArns"].as_array().and_then(|arns| arns.iter().map(name_in).collect());
                Ok(Self(Some(names.ok_or("With byQueue, sourceQueueArns must be a list of ARNs.")?)))
            }
            Some(_) => Err("redrivePermission must be allowAll, denyAll or byQueue."),
        }
    }

    pub(super) fn contains(&self, queue: &str) -> bool {
        self.0.as_ref().is_none_or(|names| names.iter().any(|name| name == queue))
    }
}

impl RedrivePolicy {
    /// Reads a policy. The count may be a number or a string.
    ///
    /// # Errors
    /// The reason, for people.
    pub fn parse(text: &str) -> Result<Self, String> {
        let policy: Value =
            serde_json::from_str(text).map_err(|_| "Redrive policy is not a valid JSON map.")?;
        let target = policy
            .get("deadLetterTargetArn")
            .and_then(Value::as_str)
            .ok_or("Redrive policy does not contain mandatory attribute: deadLetterTargetArn.")?;
        let target = target.parse().map_err(|()| "Invalid value for deadLetterTargetArn.")?;
        let count = policy
            .get("maxReceiveCount")
            .filter(|count| !count.is_null())
            .ok_or("Redrive policy does not contain mandatory attribute: maxReceiveCount.")?;
        let count = match count {
            Value::String(text) => text.trim().parse().ok(),
            number => number.as_u64(),
        };
        let count = count.filter(|count| (1..=u64::from(RECEIVE_COUNT_MAX)).contains(count));
        let receive_count_max = count.ok_or_else(|| {
            format!("Invalid value for maxReceiveCount. It must be from 1 to {RECEIVE_COUNT_MAX}.")
        })? as u32;
        Ok(Self { target, receive_count_max })
    }

    /// The policy as the service writes it.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::json!({
            "deadLetterTargetArn": self.target.to_string(),
            "maxReceiveCount": self.receive_count_max,
        })
        .to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_may_be_a_text_and_both_members_are_needed() {
        let arn = "arn:aws:sqs:us-east-1:000000000000:dead";
        for count in ["5", "\"5\""] {
            let policy = format!(r#"{{"deadLetterTargetArn":"{arn}","maxReceiveCount":{count}}}"#);
            let policy = RedrivePolicy::parse(&policy).unwrap();
            assert_eq!((policy.receive_count_max, policy.target.resource.as_str()), (5, "dead"));
            assert_eq!(RedrivePolicy::parse(&policy.to_json()), Ok(policy));
        }
        for bad in [
            "x".to_owned(),
            "[]".to_owned(),
            format!(r#"{{"deadLetterTargetArn":"{arn}"}}"#),
            r#"{"maxReceiveCount":5}"#.to_owned(),
            r#"{"deadLetterTargetArn":"dummy","maxReceiveCount":5}"#.to_owned(),
            format!(r#"{{"deadLetterTargetArn":"{arn}","maxReceiveCount":0}}"#),
            format!(r#"{{"deadLetterTargetArn":"{arn}","maxReceiveCount":"many"}}"#),
        ] {
            assert!(RedrivePolicy::parse(&bad).is_err(), "{bad}");
        }
    }
}
