//! The `[gateway.pubsub]` configuration section, and the mapping from projects to namespaces.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use phalanx_gateway::config::{
    ConfigError, NodeSettings, require, require_namespace, require_origin, split_pairs,
};
use phalanx_gateway::push::AllowedHosts;
use serde::{Deserialize, Serialize};
use tonic::Status;

pub(crate) const PUSH_HOSTS_KEY: &str = "gateway.pubsub.push_hosts";
const TOPIC_BYTES_KEY: &str = "gateway.pubsub.topic_bytes_max";
/// Valid sizes of a topic: from room for the largest message up to the engine's limit.
const TOPIC_BYTES: RangeInclusive<u64> = 16 << 20..=64 << 40;
const PROJECTS_KEY: &str = "gateway.pubsub.projects";

/// Settings of the gateway.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// The address of the listener. Empty: off.
    pub listen: String,
    /// Projects whose namespace has another name: `shop-prod=default,...`.
    pub projects: String,
    /// `bytes_max` of new topics: the backlog at which publishing is refused. 0: the default of all topics.
    pub topic_bytes_max: u64,
    /// The hosts that subscriptions may push to, between commas.
    pub push_hosts: String,
    /// Who may have tokens pushed in the name of a service account: `push@example.org=user:deploy,...`.
    pub push_accounts: String,
    /// Where push endpoints reach the gateway, such as `https://pubsub.example.org`. It issues their tokens.
    pub public_url: String,
}

impl Settings {
    pub(crate) fn check(&self, node: &NodeSettings) -> Result<(), ConfigError> {
        require_origin("gateway.pubsub.public_url", &self.public_url)?;
        AllowedHosts::parse(PUSH_HOSTS_KEY, &self.push_hosts, node)?;
        crate::push::check_accounts(&self.push_accounts)?;
        require(
            self.topic_bytes_max == 0 || TOPIC_BYTES.contains(&self.topic_bytes_max),
            TOPIC_BYTES_KEY,
            || format!("{TOPIC_BYTES_KEY} is {}, must be 0, or from 16 MiB to 64 TiB", self.topic_bytes_max),
        )?;
        let mut projects = BTreeSet::new();
        let mut namespaces = BTreeSet::new();
        for (project, namespace) in split_pairs(&self.projects) {
            require(is_project(project) && !namespace.is_empty(), PROJECTS_KEY, || {
                format!("{PROJECTS_KEY} has {project:?}, must be like shop-prod=default")
            })?;
            require_namespace(PROJECTS_KEY, namespace)?;
            // Responses name the project of a namespace, so there must be only one.
            require(projects.insert(project) && namespaces.insert(namespace), PROJECTS_KEY, || {
                format!("{PROJECTS_KEY} has the project {project} or the namespace {namespace} twice")
            })?;
        }
        Ok(())
    }

    pub(crate) fn namespace<'a>(&'a self, project: &'a str) -> Result<&'a str, Status> {
        if let Some((_, namespace)) = split_pairs(&self.projects).find(|(listed, _)| *listed == project) {
            return Ok(namespace);
        }
        if !is_project(project) {
            return Err(Status::invalid_argument(format!("{project:?} is no valid project id.")));
        }
        if self.project(project) != project {
            return Err(Status::not_found(format!(
                "There is no project {project}: {PROJECTS_KEY} gives that namespace to another project."
            )));
        }
        Ok(project)
    }

    pub(crate) fn project<'a>(&'a self, namespace: &'a str) -> &'a str {
        let listed = split_pairs(&self.projects).find(|(_, listed)| *listed == namespace);
        listed.map_or(namespace, |(project, _)| project)
    }
}

/// Tests give the emulator ids that the service would not take, so any name of a namespace will do.
fn is_project(text: &str) -> bool {
    !text.contains('/') && require_namespace(PROJECTS_KEY, text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_projects(projects: &str) -> Settings {
        Settings { projects: projects.to_owned(), ..Settings::default() }
    }

    #[test]
    fn no_two_projects_share_a_namespace() {
        let settings = with_projects("shop-prod = default, example.org:a=b");
        settings.check(&NodeSettings::default()).unwrap();
        for (project, namespace) in [("shop-prod", "default"), ("example.org:a", "b"), ("other", "other")] {
            assert_eq!(settings.namespace(project).unwrap(), namespace);
            assert_eq!(settings.project(namespace), project);
        }
        assert_eq!(settings.namespace("default").unwrap_err().code(), tonic::Code::NotFound);
        for wrong in ["a", "=a", "a/b=c", "a=b,a=c", "a=c,b=c"] {
            assert_eq!(with_projects(wrong).check(&NodeSettings::default()).unwrap_err().rule, PROJECTS_KEY);
        }
    }
}
