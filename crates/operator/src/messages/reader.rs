//! Opens queues and topics, and caches the data from which message ids are derived.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{AccessAction, AccessQuestion, Client, Error};
use phalanx_gateway::Protocols;
use phalanx_gateway::message_ids::{MessageIdCache, MessageIds};
use tokio::sync::OnceCell;

/// Timeout for reading that data, since the catalog may have no leader. After it, messages are shown without
/// their ids.
const IDS_WAIT: Duration = Duration::from_secs(4);

/// Reads messages with the help of the protocols. Cheap to clone.
#[derive(Clone)]
pub struct MessageReader {
    pub(crate) protocols: Protocols,
    client: Client,
    ids: Arc<OnceCell<MessageIdCache>>,
}

impl MessageReader {
    /// Creates a reader. `client` is used only to read the cluster id and the records of restores.
    #[must_use]
    pub fn new(client: &Client, protocols: Protocols) -> Self {
        Self { protocols, client: client.clone(), ids: Arc::default() }
    }

    pub(crate) async fn ids(&self, uid: u64) -> Result<Arc<MessageIds>, Error> {
        let unknown = || Error::Unavailable { message: "the ids of messages are unknown".into() };
        let new_cache = || async {
            // Check the permission first: a denied call would be audited each time that someone views a
            // message.
            let check = self
                .client
                .admin()
                .check_access(None, &[AccessQuestion::new(AccessAction::Observe, "", "")])
                .await;
            if check.is_ok_and(|check| check.decisions.iter().any(|decision| !decision.is_allowed)) {
                let message = "to know the ids of messages, a command must see the cluster's status".into();
                return Err(Error::Denied { message });
            }
            let cluster = self.client.admin().status().await?.cluster_id.ok_or_else(unknown)?;
            Ok::<_, Error>(MessageIdCache::new(&self.client, cluster.to_u128() as u64))
        };
        let read = Box::pin(async { self.ids.get_or_try_init(new_cache).await?.ids(uid).await });
        tokio::time::timeout(IDS_WAIT, read).await.map_err(|_| unknown())?
    }
}
