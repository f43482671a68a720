//! Flags for the settings that queues and subscriptions share.

use clap::Args;
use phalanx_values::dead_letter_reasons::ReasonsArg;
use phalanx_values::parse::{BackoffOrNone, backoff, duration_ms};

/// Settings that `queue create` and `update`, `policy put`, and `subscription create` and `update` take.
#[derive(Clone, Debug, Default, Args)]
pub struct SharedSettingsArgs {
    /// How long a consumer has to acknowledge a message, such as 30s or 5m; client libraries extend it
    /// [default: 30s].
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub lease: Option<u64>,
    /// Deliver all messages in order, as if they had the same ordering key. Fixed at creation.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub strict: Option<bool>,
    /// How long a consumer keeps its messages after it has lost its connection [default: 10s; 1s with
    /// --single-active].
    #[arg(long = "reconnect-grace", alias = "resume", value_name = "DURATION", value_parser = duration_ms)]
    pub resume: Option<u64>,
    /// Delete the queue or subscription after this time without a consumer and a receive, such as 10m; 0 for
    /// never [default: never].
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub expires: Option<u64>,
    /// Allow one consumer at a time, and refuse others.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub exclusive: Option<bool>,
    /// Delete the queue or subscription when its last consumer has closed, or has not reconnected in time.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub auto_delete: Option<bool>,
    /// Delay messages that are sent without a delay of their own, such as 10s; 0 for no delay [default: no
    /// delay].
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub delay: Option<u64>,
    /// Let later messages of an ordering group overtake one that was delayed when it was sent.
    #[arg(
        long = "allow-overtaking",
        alias = "group-delay-skip",
        value_name = "BOOL",
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    pub group_delay_skip: Option<bool>,
    /// Let messages expire that have waited this long, such as 1h; 0 for never [default: never].
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub ttl: Option<u64>,
    /// Delay messages that a consumer returns without naming a delay, such as "exponential 1s max 5m jitter
    /// 20%", "linear 10s" or "fixed 30s"; none for no delay [default: none].
    #[arg(long, value_name = "BACKOFF", value_parser = backoff)]
    pub backoff: Option<BackoffOrNone>,
    /// Most deliveries of a message. After that it goes to the dead-letter target or, without one, is parked
    /// until it is redriven [default: 20].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_deliveries: Option<u32>,
    /// Block the ordering group when its first message has used up its deliveries [default: park the message
    /// and go on].
    #[arg(
        long = "block-on-exhausted",
        alias = "exhausted-block",
        value_name = "BOOL",
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    pub exhausted_block: Option<bool>,
    /// Count every lease that runs out or is lost as a delivery [default: messages that a consumer loses
    /// together are first tried one by one].
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub count_all_deliveries: Option<bool>,
    /// Queue or topic for messages that were rejected, have expired, or have used up their deliveries; '' for
    /// none [default: none].
    #[arg(long, value_name = "NAME")]
    pub dead_letter: Option<String>,
    /// Send messages to the dead-letter target only for these reasons, separated by commas: rejected,
    /// max-deliveries, expired, overflow. Others are dropped or parked, as without a target [default: all].
    #[arg(long, value_name = "REASONS")]
    pub dead_letter_on: Option<ReasonsArg>,
    /// Deliver to one consumer at a time. Another one takes over when it is gone.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub single_active: Option<bool>,
}
