//! Holds clients to the limits of their virtual host and their user, which count in the whole cluster.
//!
//! Nothing is counted unless a limit is set. As in RabbitMQ, clients that arrive at the same moment
//! can pass a limit together.

use std::sync::Arc;

use super::brief_questions::ask_others_briefly;
use super::listed::Filter;
use super::peers::{Answer, Question};
use crate::AmqpGateway;
use crate::error::{ReplyCode, ReplyError};
use crate::registry::{ConnectionEntry, Registration};
use crate::topology::records::ClientLimit;

impl AmqpGateway {
    /// Lists a connection, unless its virtual host or its user has too many.
    pub(crate) async fn admit_connection(
        &self,
        entry: &Arc<ConnectionEntry>,
    ) -> Result<Registration, ReplyError> {
        let ConnectionEntry { user, vhost, .. } = &**entry;
        let of_host = Filter { vhost: Some(vhost.clone()), ..Filter::default() };
        let of_user = Filter { user: Some(user.clone()), ..Filter::default() };
        let host_limit = self.topology().client_limit(ClientLimit::HostConnections, vhost);
        let user_limit = self.topology().client_limit(ClientLimit::UserConnections, user);
        let count = |answer: &Answer| answer.connection_count;
        let (host_elsewhere, user_elsewhere) = tokio::join!(
            self.count_elsewhere(host_limit, &of_host, count),
            self.count_elsewhere(user_limit, &of_user, count),
        );
        let _alone = self.0.admission.lock();
        let is_reached = |limit: u64, filter: &Filter, elsewhere: usize| {
            (filter.connections(self).len() + elsewhere) as u64 >= limit
        };
        if let Some(limit) = host_limit.filter(|limit| is_reached(*limit, &of_host, host_elsewhere)) {
            return Err(not_allowed(format!(
                "access to vhost '{vhost}' refused for user '{user}': connection limit ({limit}) is reached"
            )));
        }
        if let Some(limit) = user_limit.filter(|limit| is_reached(*limit, &of_user, user_elsewhere)) {
            return Err(not_allowed(format!(
                "connection refused for user '{user}': user connection limit ({limit}) is reached"
            )));
        }
        Ok(self.registry().register(entry, self.topology().cluster_tally()))
    }

    /// Checks that a connection with `own_count` channels may open another. Its entry may still list one that
    /// it has closed.
    pub(crate) async fn admit_channel(
        &self,
        entry: &ConnectionEntry,
        own_count: usize,
    ) -> Result<(), ReplyError> {
        let user = &entry.user;
        let Some(limit) = self.topology().client_limit(ClientLimit::UserChannels, user) else {
            return Ok(());
        };
        let of_user = Filter { user: Some(user.clone()), ..Filter::default() };
        let elsewhere = self.count_elsewhere(Some(limit), &of_user, |answer| answer.channel_count).await;
        let others = of_user.connections(self).into_iter().filter(|other| other.id != entry.id);
        if ((own_count + elsewhere + others.map(|other| other.channel_count()).sum::<usize>()) as u64) < limit
        {
            return Ok(());
        }
        Err(not_allowed(format!(
            "number of channels opened for user '{user}' has reached the maximum allowed user limit of \
             ({limit})"
        )))
    }

    async fn count_elsewhere(
        &self,
        limit: Option<u64>,
        filter: &Filter,
        count: fn(&Answer) -> usize,
    ) -> usize {
        if limit.is_none() {
            return 0;
        }
        Box::pin(ask_others_briefly(self, Question::Usage(filter.clone()))).await.iter().map(count).sum()
    }
}

fn not_allowed(text: String) -> ReplyError {
    ReplyError::new(ReplyCode::NotAllowed, text)
}
