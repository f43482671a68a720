//! Parses configuration values that have a unit, such as `512MiB` or `10m`.

use phalanx_formats::parse;
use phalanx_server::config::{ConfigError, Key, ValueKind, environment_names};

/// Converts `text` to the unit that the key's name implies. A bare number is already in that unit.
pub(super) fn parse(key: &str, text: &str) -> Result<i64, String> {
    if let Ok(number) = text.trim().parse() {
        return Ok(number);
    }
    let key = key.trim_end_matches("_max").trim_end_matches("_min");
    let has_unit = text.contains(char::is_alphabetic);
    let number = if key.ends_with("_bytes") {
        parse::bytes(text)
    } else if key.ends_with("bytes_per_second") {
        parse::bytes_per_second(text)
    } else if has_unit && key.ends_with("_ms") {
        parse::duration_ms(text)
    } else if has_unit && key.ends_with("_seconds") {
        parse::duration_s(text)
    } else {
        parse::count(text)
    };
    i64::try_from(number?).map_err(|_| "too large".to_owned())
}

/// Converts the values of numeric environment variables to bare numbers, which is the form that the node
/// reads.
pub(super) fn convert_variables(
    environment: &mut [(String, String)],
    keys: &[Key<'_>],
) -> Result<(), ConfigError> {
    for key in keys.iter().filter(|key| key.kind == ValueKind::Number) {
        let names = environment_names(key.name);
        for (name, text) in environment.iter_mut().filter(|(name, _)| names.contains(name)) {
            let wrong =
                |why| ConfigError { rule: "environment.type", message: format!("{name} = {text:?}: {why}") };
            *text = parse(key.name, text).map_err(wrong)?.to_string();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_takes_its_unit_also_before_a_qualifier() {
        assert_eq!(parse("gateway.pubsub.topic_bytes_max", "1GiB"), Ok(1 << 30));
        assert_eq!(parse("gateway.kafka.share_lock_duration_ms_min", "2s"), Ok(2_000));
        assert!(parse("gateway.kafka.connections_max", "1GiB").is_err());
    }
}
