//! Says in a line which settings a request changes, by their names in the API.

use phalanx_proto::v1;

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

/// The value of a setting, for people. A zero value stands for the default.
fn show<T: Default + PartialEq>(value: &T, text: impl FnOnce() -> String) -> String {
    if *value == T::default() { "default".to_owned() } else { text() }
}

/// Implements [`SettingsDiff`]. The fields after `;` have no short text, so only their change is named. The
/// pattern has no `..`, so that a new setting is not forgotten.
macro_rules! settings_diff {
    ($type:ident: $($field:ident),* ; $($opaque:ident),*) => {
        impl SettingsDiff for v1::$type {
            fn differences(&self, new: &Self) -> Vec<(&'static str, String, String)> {
                let Self { $($field,)* $($opaque,)* } = self;
                let all = [
                    $((*$field != new.$field).then(|| {
                        let old = show($field, || $field.to_string());
                        (stringify!($field), old, show(&new.$field, || new.$field.to_string()))
                    }),)*
                    $((*$opaque != new.$opaque).then(|| {
                        let old = show($opaque, || "set".to_owned());
                        (stringify!($opaque), old, show(&new.$opaque, || "a new value".to_owned()))
                    }),)*
                ];
                all.into_iter().flatten().collect()
            }
        }
    };
}

settings_diff!(QueueSettings: lease_ms, strict, length_max, bytes_max, dedup_window_ms, resume_ms,
    body_bytes_max, expires_ms, exclusive, auto_delete, delay_ms, group_delay_skip, ttl_ms, max_deliveries,
    exhausted_block, count_all_deliveries, dead_letter, single_active, fair_by; backoff, dead_letter_on,
    overflow);
settings_diff!(SubscriptionSettings: lease_ms, strict, resume_ms, latest_only, expires_ms, exclusive,
    auto_delete, delay_ms, group_delay_skip, ttl_ms, max_deliveries, exhausted_block, count_all_deliveries,
    dead_letter, single_active; backoff, dead_letter_on);
settings_diff!(TopicSettings: length_max, bytes_max, dedup_window_ms, body_bytes_max, retain_ms, retain_bytes,
    compact;);
