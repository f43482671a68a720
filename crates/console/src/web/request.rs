//! The context that is passed to a page function.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use phalanx_client::{Admin, Client, Error, QueueStatsPage, QueueStatsQuery};
use phalanx_gateway::objects::Objects;
use phalanx_gateway::{Protocols, RESERVED_PREFIX};

use super::error::{PageError, PageResult};
use super::link::Link;
use super::params::Params;
use super::viewer::Viewer;
use crate::ConsoleState;
use crate::html::command::ShellCommand;

/// Longest wait for a part that a page can do without. During an outage, pages must still say what is wrong.
const PART_DEADLINE: Duration = Duration::from_secs(3);

/// One request of a person who may use the console.
pub struct PageRequest {
    pub console: Arc<ConsoleState>,
    pub viewer: Arc<Viewer>,
    /// Calls in the name of the viewer, in the namespace of the page.
    pub client: Client,
    pub admin: Admin,
    pub page: String,
    pub params: Params,
    pub is_post: bool,
    pub now: SystemTime,
}

impl PageRequest {
    pub fn new(
        console: &Arc<ConsoleState>,
        viewer: Arc<Viewer>,
        page: &str,
        params: Params,
        is_post: bool,
    ) -> Self {
        let client = match params.text("ns") {
            "" => viewer.client.clone(),
            namespace => viewer.client.in_namespace(namespace),
        };
        // Nothing can be forced here, so the nodes refuse what a page forgets to.
        let client = client.with_guards(true);
        let console = Arc::clone(console);
        let admin = client.admin();
        let page = page.to_owned();
        Self { console, viewer, client, admin, page, params, is_post, now: SystemTime::now() }
    }

    /// Returns a request of the same viewer in another namespace, without parameters.
    pub fn in_namespace(&self, namespace: &str) -> Self {
        let plain = Self::new(&self.console, Arc::clone(&self.viewer), &self.page, Params::default(), false);
        let client = self.client.in_namespace(namespace);
        Self { admin: client.admin(), client, ..plain }
    }

    pub fn objects(&self) -> Objects {
        Objects::new(self.client.clone())
    }

    /// Whether the viewer has asked for what Phalanx keeps for itself.
    pub fn shows_internal(&self) -> bool {
        !self.params.text("internal").is_empty()
    }

    /// The queues that people made and internal ones in trouble, or all if the viewer has asked for that.
    pub fn queue_query(&self) -> QueueStatsQuery {
        let mut query = QueueStatsQuery::default();
        if !self.shows_internal() {
            RESERVED_PREFIX.clone_into(&mut query.internal_prefix);
        }
        query
    }

    pub fn protocols(&self) -> Protocols {
        self.console.options.protocols
    }

    pub fn namespace(&self) -> &str {
        self.client.namespace()
    }

    /// The queue, topic or policy that the page is about.
    pub fn name(&self) -> &str {
        self.params.text("name")
    }

    /// A page of the same namespace.
    pub fn link(&self, page: &str) -> Link {
        Link::to(page).with("ns", self.namespace())
    }

    /// A page about the queue, topic or policy `name`.
    pub fn link_to(&self, page: &str, name: &str) -> Link {
        self.link(page).with("name", name)
    }

    /// This page with its whole state. Only for pages that exist: the name is part of the address.
    pub fn here(&self) -> Link {
        let kept = self.params.query().iter().filter(|(name, _)| name != "ns" && name != "notice");
        kept.fold(self.link(&self.page), |link, (name, value)| link.and(name, value))
    }

    /// The command `phalanx WORDS` for the namespace of the page.
    pub fn command(&self, words: &str) -> ShellCommand {
        self.cluster_command(words).option("namespace", self.namespace())
    }

    /// The command `phalanx WORDS` for the cluster of this console.
    pub fn cluster_command(&self, words: &str) -> ShellCommand {
        // Without these, a copied command would go to whichever cluster the reader's shell is set up for.
        let options = &self.console.options;
        ShellCommand::new(words).option("context", &options.context).option("servers", &options.server)
    }

    pub async fn queue_stats(&self, query: &QueueStatsQuery) -> Result<QueueStatsPage, Error> {
        self.viewer.stats.read(&self.admin, query).await
    }
}

/// Reads a part that a page can do without.
pub async fn part<T, E: Into<PageError>>(read: impl Future<Output = Result<T, E>>) -> PageResult<T> {
    tokio::time::timeout(PART_DEADLINE, read).await.map_err(|_| PageError::NoAnswer)?.map_err(Into::into)
}
