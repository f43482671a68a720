//! The `[gateway.ibmmq]` configuration section.

use std::collections::BTreeSet;

use phalanx_gateway::config::{ConfigError, require, require_namespace, require_within, split_pairs};
use phalanx_gateway_amqp10_kit::mq_address::QUEUE_MANAGERS_DEFAULT;
use serde::{Deserialize, Serialize};

/// Settings of the gateway.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// Which queue manager stands for which namespace: `QM1=default,QM2=shop`.
    pub queue_managers: String,
    /// How long the cookie of a login is valid.
    pub login_lifetime_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self { queue_managers: QUEUE_MANAGERS_DEFAULT.to_owned(), login_lifetime_ms: 7_200_000 }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        const KEY: &str = "gateway.ibmmq.queue_managers";
        let mut names = BTreeSet::new();
        for (name, namespace) in split_pairs(&self.queue_managers) {
            require(crate::mqsc::is_object_name(name) && !namespace.is_empty(), KEY, || {
                format!("{KEY} has {name:?}, must be like QM1=shop")
            })?;
            require_namespace(KEY, namespace)?;
            require(names.insert(name), KEY, || format!("{KEY} has {name} twice"))?;
        }
        require(!names.is_empty(), KEY, || format!("{KEY} is empty, must be like QM1=shop"))?;
        require_within("gateway.ibmmq.login_lifetime_ms", self.login_lifetime_ms.into(), 1_000..=86_400_000)
    }

    pub(crate) fn queue_managers_of(&self, namespace: &str) -> Vec<&str> {
        split_pairs(&self.queue_managers)
            .filter(|(_, other)| *other == namespace)
            .map(|(name, _)| name)
            .collect()
    }

    pub(crate) fn namespace_of(&self, queue_manager: &str) -> Option<&str> {
        let listed = split_pairs(&self.queue_managers).find(|(name, _)| *name == queue_manager);
        listed.map(|(_, namespace)| namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_queue_manager_has_one_namespace() {
        let settings = |text: &str| Settings { queue_managers: text.to_owned(), ..Settings::default() };
        assert_eq!(settings("QM1 = shop, QM.2=shop,").check(), Ok(()));
        for text in ["", "QM1", "=shop", "QM1=a,QM1=b"] {
            assert_eq!(settings(text).check().unwrap_err().rule, "gateway.ibmmq.queue_managers");
        }
    }
}
