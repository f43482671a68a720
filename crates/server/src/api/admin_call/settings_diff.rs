//! Says in a line which settings a request changes, by their names in the API.

use phalanx_proto::v1;

/// Reasons of `dead_letter_on` that are named.
const REASONS_SHOWN_MAX: usize = 8;

/// Settings that can be compared field by field.
pub(super) trait SettingsDiff: Default {
    /// The name, this value and the `new` one of each setting that differs.
    fn differences(&self, new: &Self) -> Vec<(&'static str, String, String)>;
}

/// `lease_ms: 30000 -> 45000` if the settings before and after are known, else those that were `asked` for:
/// `lease_ms: 45000`.
pub(super) fn describe<S: SettingsDiff>(before_and_after: Option<[S; 2]>, asked: Option<&S>) -> String {
    let texts: Vec<String> = match (before_and_after, asked) {
        (Some([before, after]), _) => {
            let differences = before.differences(&after).into_iter();
            differences.map(|(name, old, new)| format!("{name}: {old} -> {new}")).collect()
        }
        (None, Some(asked)) => S::default()
            .differences(asked)
            .into_iter()
            .map(|(name, _, new)| format!("{name}: {new}"))
            .collect(),
        (None, None) => Vec::new(),
    };
    texts.join(", ")
}

/// A setting with both of its values, if they differ. A zero value stands for the default.
fn difference<T: Default + PartialEq>(
    name: &'static str,
    (old, new): (&T, &T),
    text: fn(&T) -> String,
) -> Option<(&'static str, String, String)> {
    let show = |value: &T| if *value == T::default() { "default".to_owned() } else { text(value) };
    (old != new).then(|| (name, show(old), show(new)))
}

/// `drop_oldest` for `OVERFLOW_DROP_OLDEST`.
fn enum_text(name: Option<&str>, prefix: &str) -> String {
    name.map_or("unknown", |name| name.trim_start_matches(prefix)).to_lowercase()
}

fn overflow_text(overflow: i32) -> String {
    enum_text(v1::Overflow::try_from(overflow).ok().map(|known| known.as_str_name()), "OVERFLOW_")
}

fn reasons_text(reasons: &[i32]) -> String {
    let text = |reason: &i32| {
        let name = v1::DeadLetterReason::try_from(*reason).ok().map(|known| known.as_str_name());
        enum_text(name, "DEAD_LETTER_REASON_")
    };
    // A valid list is shorter, and the request has not been checked yet.
    reasons.iter().take(REASONS_SHOWN_MAX).map(text).collect::<Vec<_>>().join(" ")
}

fn backoff_text(backoff: Option<v1::Backoff>) -> String {
    let backoff = backoff.unwrap_or_default();
    let growth = enum_text(Some(backoff.growth().as_str_name()), "GROWTH_");
    let v1::Backoff { delay_ms, delay_max_ms, jitter_percent, .. } = backoff;
    format!("{growth} {delay_ms} to {delay_max_ms} ms with {jitter_percent} % jitter")
}

/// Implements [`SettingsDiff`]. The fields after `;` name the function that makes their text. The pattern has
/// no `..`, so that a new setting is not forgotten.
macro_rules! settings_diff {
    ($type:ident: $($field:ident),* ; $($other:ident = $text:expr),*) => {
        impl SettingsDiff for v1::$type {
            fn differences(&self, new: &Self) -> Vec<(&'static str, String, String)> {
                let Self { $($field,)* $($other,)* } = self;
                let all = [
                    $(difference(stringify!($field), ($field, &new.$field), ToString::to_string),)*
                    $(difference(stringify!($other), ($other, &new.$other), $text),)*
                ];
                all.into_iter().flatten().collect()
            }
        }
    };
}

settings_diff!(QueueSettings: lease_ms, strict, length_max, bytes_max, dedup_window_ms, resume_ms,
    body_bytes_max, expires_ms, exclusive, auto_delete, delay_ms, group_delay_skip, ttl_ms, max_deliveries,
    exhausted_block, count_all_deliveries, dead_letter, single_active, fair_by;
    backoff = |value| backoff_text(*value), dead_letter_on = |value| reasons_text(value),
    overflow = |value| overflow_text(*value));
settings_diff!(SubscriptionSettings: lease_ms, strict, resume_ms, latest_only, expires_ms, exclusive,
    auto_delete, delay_ms, group_delay_skip, ttl_ms, max_deliveries, exhausted_block, count_all_deliveries,
    dead_letter, single_active;
    backoff = |value| backoff_text(*value), dead_letter_on = |value| reasons_text(value));
settings_diff!(TopicSettings: length_max, bytes_max, dedup_window_ms, body_bytes_max, retain_ms, retain_bytes,
    compact;);
