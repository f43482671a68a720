//! The settings that version 0.1 gave to partitions.

use std::time::Duration;

use phalanx_client::{Extended, TopicSettings};

use crate::topics::configs::TopicConfigs;

impl TopicConfigs {
    /// The settings of a partition that no later version has changed. They must not be mistaken for those of
    /// an operator.
    pub(crate) fn settings_of_first_release(&self) -> Extended<TopicSettings> {
        let mut settings = self.settings(0);
        if self.is_compacted() {
            let kept_ms = self.limit("delete.retention.ms");
            settings.retain = (kept_ms != u64::MAX).then(|| Duration::from_millis(kept_ms));
        } else {
            settings.retain_bytes = settings.retain_bytes.min(Some(self.limit("retention.bytes").max(1)));
        }
        settings
    }
}
