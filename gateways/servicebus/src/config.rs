//! The `[gateway.servicebus]` configuration section, and the mapping from host names to namespaces.

use phalanx_gateway::config::{ConfigError, require_namespace};
use phalanx_gateway_amqp10_kit::hosts;
use serde::{Deserialize, Serialize};

use crate::Tier;

const HOSTS_KEY: &str = "gateway.servicebus.hosts";

/// Settings of the gateway.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// The namespace of clients that call the gateway by none of `hosts`.
    pub namespace: String,
    /// Host names that stand for other namespaces: `shop.bus.example.org=shop,...`.
    pub hosts: String,
    /// The tier of Service Bus whose limits apply.
    pub tier: Tier,
    /// Whether the administration API needs `manage` also to read, as in Azure. Otherwise any right will do.
    pub reads_need_manage: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            namespace: "default".to_owned(),
            hosts: String::new(),
            tier: Tier::default(),
            reads_need_manage: false,
        }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        require_namespace("gateway.servicebus.namespace", &self.namespace)?;
        hosts::check(HOSTS_KEY, &self.hosts)
    }

    /// `endpoint` is a host, with or without scheme, port and path.
    pub(crate) fn namespace_of(&self, endpoint: &str) -> &str {
        hosts::namespace_of(&self.hosts, endpoint).unwrap_or(&self.namespace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_hosts(hosts: &str) -> Settings {
        Settings { hosts: hosts.to_owned(), ..Settings::default() }
    }

    #[test]
    fn a_host_stands_for_one_namespace_however_it_is_written() {
        let settings = with_hosts("sb://Shop.example.org/ = shop, [::1]=shop");
        settings.check().unwrap();
        for host in ["shop.example.org.", "SHOP.example.org:443/$servicebus/websocket", "sb://[::1]:1/q"] {
            assert_eq!(settings.namespace_of(host), "shop", "{host}");
        }
        assert_eq!(settings.namespace_of("example.org"), "default");
        for wrong in ["a", "=a", "*.a=b", "a=b,A:1=c"] {
            assert_eq!(with_hosts(wrong).check().unwrap_err().rule, HOSTS_KEY);
        }
    }
}
