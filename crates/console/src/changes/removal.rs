//! Purge and delete for one or more queues: which queues are protected, and how the others are removed.

use phalanx_client::QueueInfo;
use phalanx_gateway::objects::{Inputs, ObjectError, Role};

use crate::html::command::ShellCommand;
use crate::objects::{DELETE, Ownership, kind_title, stored_queue};
use crate::queue_facts::split_subscription;
use crate::web::error::{PageError, PageResult};
use crate::web::permissions::{MissingRight, lacks_to_change};
use crate::web::request::PageRequest;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    Purge,
    Delete,
}

impl Removal {
    /// Whether it would break something that a gateway's clients depend on.
    pub fn is_refused_for(self, ownership: &Ownership) -> bool {
        match ownership {
            Ownership::Internal => true,
            Ownership::Object(_, Role::Part(_) | Role::DeadLetters) => self == Self::Delete,
            Ownership::Native | Ownership::Object(..) => false,
        }
    }
}

/// A queue or subscription that may be purged, or deleted.
pub struct RemovalTarget<'a> {
    pub name: &'a str,
    pub info: QueueInfo,
    removal: Removal,
    /// The topic and its own name, if it is a subscription.
    subscription: Option<(&'a str, &'a str)>,
    ownership: Ownership,
}

impl<'a> RemovalTarget<'a> {
    /// Fails for the state of a gateway, and for a part of one of its objects.
    pub async fn read(request: &PageRequest, name: &'a str, removal: Removal) -> PageResult<Self> {
        let (info, subscription) =
            tokio::try_join!(request.admin.queue_info(name), split_subscription(request, name))?;
        let stored = stored_queue(name, subscription.is_some());
        let ownership = Ownership::of(request, &stored, &info.queue.annotations);
        if !removal.is_refused_for(&ownership) {
            return Ok(Self { name, info, removal, subscription, ownership });
        }
        let verb = if removal == Removal::Purge { "purge" } else { "delete" };
        Err(PageError::Input(match ownership {
            Ownership::Object(id, _) => {
                format!(
                    "{name} belongs to the {} {}, and is deleted with it.",
                    kind_title(request, &id),
                    id.name
                )
            }
            _ => format!(
                "{name} belongs to a gateway, whose clients depend on it. To {verb} it all the same, use \
                 phalanx queue {verb} with --force."
            ),
        }))
    }

    /// The permission that the viewer lacks for it.
    pub async fn missing_right(&self, request: &PageRequest) -> MissingRight {
        let topic = match (self.removal, self.subscription) {
            (Removal::Delete, Some((topic, _))) => topic,
            _ => "",
        };
        lacks_to_change(request, topic, self.name).await
    }

    pub fn command(&self, request: &PageRequest) -> ShellCommand {
        match (self.removal, self.subscription) {
            (Removal::Purge, _) => request.command("queue purge").argument(self.name),
            (Removal::Delete, None) => request.command("queue delete").argument(self.name),
            (Removal::Delete, Some((topic, own))) => {
                request.command("subscription delete").argument(topic).argument(own)
            }
        }
    }

    /// Returns the number of messages that were removed. `uid` is that of the queue that the person saw.
    pub async fn purge(&self, request: &PageRequest, uid: u64) -> PageResult<u64> {
        Ok(request.admin.only_uid(uid).purge_queue(self.name).await?)
    }

    pub async fn delete(&self, request: &PageRequest, uid: u64) -> PageResult<()> {
        // Its gateway also removes what belongs to it, such as bindings and a dead-letter queue.
        if let Ownership::Object(id, Role::Whole) = &self.ownership
            && uid == self.info.queue.uid
        {
            match request.objects().describe(id).await {
                Ok(detail) if detail.actions.iter().any(|action| action.name == DELETE) => {
                    request.objects().act(id, DELETE, &Inputs::new(), false).await?;
                    return Ok(());
                }
                Ok(_) | Err(ObjectError::NotServed(_) | ObjectError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let admin = request.admin.only_uid(uid);
        match self.subscription {
            Some((topic, own)) => admin.delete_subscription(topic, own).await?,
            None => admin.delete_queue(self.name).await?,
        }
        Ok(())
    }
}
