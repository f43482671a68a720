//! Decides which arguments and policy keys are accepted. The table in the manual is generated from the same
//! rows. Pure.

mod table;

use phalanx_gateway::{LogLimit, SettingEffect};
use serde_json::Value;

use super::arguments::Arguments;
use super::errors::{Result, precondition_failed};
use super::queues::{EXPIRES_MS_MAX, check_argument};
use table::TABLE;

/// Where a key is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    /// An argument of a queue has `x-` before the name in the table.
    Queue,
    /// A quorum queue, which also accepts every key of [`Self::Queue`].
    QuorumQueue,
    /// A stream, which accepts only those keys of other queues that have no effect anyway.
    Stream,
    Policy,
    Exchange,
    Binding,
    Consumer,
    StreamConsumer,
}

/// Keys that are treated alike.
struct Keys {
    names: &'static [&'static str],
    places: &'static [Place],
    effect: SettingEffect,
}

/// Checks the arguments of a new queue or consumer. Unknown ones are taken: RabbitMQ ignores them, too.
pub(crate) fn check_arguments(place: Place, arguments: &Arguments) -> Result<()> {
    for (name, value) in arguments {
        let checked = match (place, name.strip_prefix("x-")) {
            (Place::Stream, Some(key)) if !fits_streams(key) => Err("it is not for streams".to_owned()),
            (Place::Stream, Some(key @ "max-age")) => check_argument(key, value),
            (Place::Queue, Some(key)) if find(Place::QuorumQueue, key).is_some() => {
                Err("it is only for quorum queues".to_owned())
            }
            (Place::Queue | Place::QuorumQueue, Some(key @ "consumer-timeout")) => check_argument(key, value),
            (
                Place::QuorumQueue,
                Some(key @ ("delayed-retry-type" | "delayed-retry-min" | "delayed-retry-max")),
            ) => {
                warn_if_invalid(key, value);
                Ok(())
            }
            (Place::Queue | Place::QuorumQueue, Some("expires")) => {
                warn_if_expiry_is_rounded(value);
                Ok(())
            }
            (Place::Queue | Place::QuorumQueue, key) => {
                key.map_or(Ok(()), |key| check_supported(Place::Queue, key))
            }
            _ => check_supported(place, name),
        };
        checked.map_err(|why| precondition_failed(format!("invalid arg '{name}': {why}")))?;
    }
    Ok(())
}

/// Whether a policy with this key can apply to a stream.
pub(super) fn lets_policy_apply_to_streams(key: &str) -> bool {
    // These have no effect here, but keep RabbitMQ from applying the policy's limits.
    let is_of_queues = matches!(key, "queue-mode" | "queue-master-locator" | "target-group-size")
        || key.starts_with("ha-") && key != "ha-sync-batch-size"
        || key.starts_with("max-in-memory-");
    fits_streams(key) && !is_of_queues
}

fn fits_streams(key: &str) -> bool {
    find(Place::Stream, key).is_some() || (!changes_queues(key) && key != "phalanx-parts")
}

/// Why a queue with this `expires` stays for longer than in RabbitMQ.
pub(crate) fn expiry_warning(value: &Value) -> Option<&'static str> {
    (value.as_u64()? > EXPIRES_MS_MAX).then_some("'expires' counts as never beyond 365 days")
}

/// Earlier releases took such times, and AMQP has no warning for the client.
fn warn_if_expiry_is_rounded(value: &Value) {
    static ROUNDED: LogLimit = LogLimit::new();
    if let Some(warning) = expiry_warning(value)
        && let Some(silent) = ROUNDED.admit()
    {
        tracing::warn!(expires_ms = %value, silent, "{warning}");
    }
}

/// Warns about an invalid value of an argument for which earlier releases accepted any value.
fn warn_if_invalid(key: &str, value: &Value) {
    static IGNORED: LogLimit = LogLimit::new();
    if let Err(reason) = check_argument(key, value)
        && let Some(silent) = IGNORED.admit()
    {
        tracing::warn!(key, %reason, silent, "an argument of a new queue is invalid, and has no effect");
    }
}

pub(super) fn check_policy_key(key: &str, value: &Value) -> Result<(), String> {
    let keys =
        find(Place::Policy, key).ok_or_else(|| format!("'{key}' is not a recognised policy setting"))?;
    if key == "expires" {
        warn_if_expiry_is_rounded(value);
    }
    match keys.effect {
        SettingEffect::Irrelevant(_) => Ok(()),
        SettingEffect::Refused(why) => Err(format!("'{key}' is not supported: {why}")),
        _ => check_argument(key, value).map_err(|why| format!("{value} is not a valid {key}: {why}")),
    }
}

/// Whether a key of a policy has an effect on queues.
pub(super) fn changes_queues(key: &str) -> bool {
    let keys = find(Place::Queue, key).or_else(|| find(Place::QuorumQueue, key));
    keys.is_some_and(|keys| matches!(keys.effect, SettingEffect::AsInOriginal | SettingEffect::Different(_)))
}

/// What is said of a policy with a key of federation.
pub(crate) const NO_FEDERATION: &str =
    "asks for federation, which Phalanx lacks: no message comes from an upstream";

pub(crate) fn is_of_federation(key: &str) -> bool {
    key.starts_with("federation-upstream")
}

/// Fails, with the reason, if a key asks for what Phalanx does not have.
fn check_supported(place: Place, key: &str) -> Result<(), String> {
    match find(place, key).map(|keys| keys.effect) {
        Some(SettingEffect::Refused(why)) => Err(why.to_owned()),
        _ => Ok(()),
    }
}

fn find(place: Place, key: &str) -> Option<&'static Keys> {
    TABLE.iter().find(|keys| keys.places.contains(&place) && keys.names.contains(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/protocols/rabbitmq.md");
    const TABLE_HEADER: &str = "| Key | Set on | Effect |\n|---|---|---|\n";

    fn row(keys: &Keys) -> String {
        let prefix = if matches!(keys.places[0], Place::Queue | Place::QuorumQueue | Place::Stream) {
            "x-"
        } else {
            ""
        };
        let names: Vec<_> = keys.names.iter().map(|name| format!("`{prefix}{name}`")).collect();
        let places = keys.places.iter().map(|place| match place {
            Place::Queue => "queue",
            Place::QuorumQueue => "quorum queue",
            Place::Stream => "stream",
            Place::StreamConsumer => "consumer of a stream",
            Place::Policy => "policy",
            Place::Exchange => "exchange",
            Place::Binding => "binding",
            Place::Consumer => "consumer",
        });
        format!(
            "| {} | {} | {} |",
            names.join(", "),
            Vec::from_iter(places).join(", "),
            keys.effect.text("RabbitMQ")
        )
    }

    #[test]
    fn the_guide_has_the_table_of_the_code() {
        let page = std::fs::read_to_string(PAGE).unwrap();
        let (head, rest) = page.split_once(TABLE_HEADER).unwrap();
        let (rows, tail) = rest.split_once("\n\n").unwrap();
        let expected = Vec::from_iter(TABLE.iter().map(row)).join("\n");
        if std::env::var_os("PHALANX_GOLDEN").is_some() {
            return std::fs::write(PAGE, format!("{head}{TABLE_HEADER}{expected}\n\n{tail}")).unwrap();
        }
        assert_eq!(rows, expected, "run this test with PHALANX_GOLDEN=add");
    }
}
