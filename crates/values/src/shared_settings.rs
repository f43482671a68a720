//! A subscription has most settings of a queue. They are handled once, as [`QueueSettings`].

use phalanx_client::{QueueSettings, SubscriptionSettings};

/// Copies the settings that queues and subscriptions share from one type to the other. `$own` are the rest.
///
/// Both directions need the same list: `subscription update` would reset a setting that one of them lacks.
macro_rules! copy_settings {
    ($from:ident => $to:ident { $($own:tt)* }) => {
        $to {
            lease: $from.lease,
            strict: $from.strict,
            resume: $from.resume,
            expires: $from.expires,
            exclusive: $from.exclusive,
            auto_delete: $from.auto_delete,
            delay: $from.delay,
            group_delay_skip: $from.group_delay_skip,
            ttl: $from.ttl,
            backoff: $from.backoff,
            max_deliveries: $from.max_deliveries,
            exhausted_block: $from.exhausted_block,
            count_all_deliveries: $from.count_all_deliveries,
            dead_letter: $from.dead_letter.clone(),
            dead_letter_on: $from.dead_letter_on.clone(),
            single_active: $from.single_active,
            $($own)*
        }
    };
}

/// The settings of a subscription that queues have, too.
pub fn shared_with_queues(settings: &SubscriptionSettings) -> QueueSettings {
    copy_settings!(settings => QueueSettings { ..QueueSettings::default() })
}

/// The settings of a subscription that shares these with queues.
pub fn subscription_settings(
    shared: &QueueSettings,
    pattern: String,
    filter: String,
    latest_only: bool,
) -> SubscriptionSettings {
    copy_settings!(shared => SubscriptionSettings { pattern, filter, latest_only })
}
