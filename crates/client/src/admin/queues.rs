//! Queues.

use phalanx_proto::v1;

use super::annotations::annotations_to_wire;
use super::extended::bases;
use super::{
    Admin, Annotations, Extended, ExtendedAdmin, QUEUE, Queue, QueueInfo, QueueSettings, ok_if_deleted,
};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;
use crate::limits;
use crate::parts::PartInfo;

impl Admin {
    /// Creates a queue. If a queue with the same name and settings exists already, returns that one.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] when the queue has other settings or is being deleted.
    pub async fn create_queue(&self, name: &str, settings: QueueSettings) -> Result<Queue, Error> {
        self.create_queue_beside(name, "", settings).await
    }

    /// Like [`Self::create_queue`], on the same shard as another queue or topic, so that both can take part
    /// in one [transaction](crate::Transaction).
    ///
    /// # Errors
    /// [`Error::Invalid`] when the other queue or topic does not exist; [`Error::AlreadyExists`] also when
    /// the queue exists on another shard.
    pub async fn create_queue_beside(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, beside, settings, Annotations::new()).await
    }

    /// Like [`Self::create_queue`], with annotations. If there are none, an existing queue may have any.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{Annotations, QueueSettings};
    ///
    /// let team = Annotations::from([("team".to_owned(), "billing".into())]);
    /// client.admin().create_queue_with("invoices", QueueSettings::default(), team).await?;
    /// assert_eq!(client.admin().queue_info("invoices").await?.queue.annotations["team"], "billing");
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] also when the queue has other annotations; [`Error::Invalid`] also when they
    /// are too large, or the cluster needs an [upgrade](Self::upgrade) for them.
    pub async fn create_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, "", settings, annotations).await
    }

    /// Like [`Self::create_queue_beside`], with annotations.
    ///
    /// # Errors
    /// As [`Self::create_queue_beside`] and [`Self::create_queue_with`].
    pub async fn create_queue_beside_with(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        Ok(self.extended().create_queue(name, beside, settings.into(), annotations).await?.base)
    }

    /// Like [`Self::create_queue_with`], for a queue that is deleted when the queue `owner` is deleted or
    /// expires. So one consumer of an `auto_delete` queue keeps any number of temporary queues alive.
    ///
    /// # Errors
    /// [`Error::Invalid`] also when the owner does not exist or has an owner itself;
    /// [`Error::AlreadyExists`] also when the queue exists without that owner.
    pub async fn create_owned_queue(
        &self,
        name: &str,
        owner: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        Ok(self.extended().create_owned_queue(name, owner, settings.into(), annotations).await?.base)
    }

    /// Replaces the settings of a queue. With `if_version`, only if the queue still has that version.
    /// Those that only [`Self::extended`] can name stay as they are.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::VersionMismatch`] when someone else changed the settings.
    /// [`Error::OutcomeUnknown`] when that happened after an attempt of this call that may have changed them.
    pub async fn update_queue(
        &self,
        name: &str,
        settings: QueueSettings,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        self.update_queue_with(name, settings, None, if_version).await
    }

    /// Like [`Self::update_queue`], and replaces all annotations; `None` leaves them as they are.
    ///
    /// # Errors
    /// As [`Self::update_queue`] and [`Self::create_queue_with`].
    pub async fn update_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        Ok(self.keeping_extras().update_queue(name, settings.into(), annotations, if_version).await?.base)
    }

    /// Deletes a queue with its messages. Returns when the name can be used again. If the queue is replaced
    /// by another of the same name meanwhile, that one is not affected.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] when the queue does not exist.
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        let uid = self.resource_version(QUEUE, name).await?.uid;
        let request = v1::DeleteQueueRequest { namespace: self.namespace(), name: name.to_owned(), uid };
        self.client
            .shared
            .call(self.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { ok_if_deleted(queues_client(&target).delete_queue(request).await) }
            })
            .await?;
        Ok(())
    }

    /// Settings, counts and consumers of a queue. Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        Ok(self.extended().queue_info(name).await?.base)
    }

    /// A page of the queues of the namespace, by name, and the token of the next page (`None`: this was the
    /// last). `page_size` is at most 1,000.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid token.
    pub async fn list_queues_page(
        &self,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<Queue>, Option<String>), Error> {
        let (page, next) = self.extended().list_queues_page(page_size, page_token).await?;
        Ok((bases(page), next))
    }

    /// All queues of the namespace, by name.
    ///
    /// # Errors
    /// None specific to this call.
    pub async fn list_queues(&self) -> Result<Vec<Queue>, Error> {
        self.extended().list_queues().await.map(bases)
    }
}

impl ExtendedAdmin<'_> {
    /// As [`Admin::create_queue_beside_with`]. With an empty `beside`, the cluster chooses the shard.
    ///
    /// # Errors
    /// As there.
    pub async fn create_queue(
        self,
        name: &str,
        beside: &str,
        settings: Extended<QueueSettings>,
        annotations: Annotations,
    ) -> Result<Extended<Queue>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let request = v1::CreateQueueRequest { colocate_with: beside.to_owned(), ..Default::default() };
        self.create_queue_by(request, name, settings, annotations).await
    }

    /// As [`Admin::create_owned_queue`].
    ///
    /// # Errors
    /// As there.
    pub async fn create_owned_queue(
        self,
        name: &str,
        owner: &str,
        settings: Extended<QueueSettings>,
        annotations: Annotations,
    ) -> Result<Extended<Queue>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let request = v1::CreateQueueRequest { owner: owner.to_owned(), ..Default::default() };
        self.create_queue_by(request, name, settings, annotations).await
    }

    /// As [`Admin::update_queue_with`].
    ///
    /// # Errors
    /// As there.
    pub async fn update_queue(
        self,
        name: &str,
        settings: Extended<QueueSettings>,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Extended<Queue>, Error> {
        self.admin.client.require_settings_level(settings.extra.needs_holds_level()).await?;
        let settings = settings.to_wire();
        let annotations = annotations.map(annotations_to_wire);
        let queue = self
            .admin
            .update(QUEUE, name, if_version, |resource| {
                let request = v1::UpdateQueueRequest {
                    namespace: self.admin.namespace(),
                    name: name.to_owned(),
                    settings: Some(settings.clone()),
                    if_version: resource.version,
                    uid: resource.uid,
                    annotations: annotations.clone(),
                    known: Some(self.known),
                };
                self.admin.client.shared.call(
                    self.admin.to_any_node(Idempotency::Idempotent),
                    move |target, _| {
                        let request = request.clone();
                        async move { queues_client(&target).update_queue(request).await }
                    },
                )
            })
            .await?;
        Ok(Queue::from_wire(queue))
    }

    /// As [`Admin::queue_info`].
    ///
    /// # Errors
    /// As there.
    pub async fn queue_info(self, name: &str) -> Result<Extended<QueueInfo>, Error> {
        let key = self.admin.client.key(name);
        let request = v1::GetQueueRequest { namespace: self.admin.namespace(), name: name.to_owned() };
        let mut info = self
            .admin
            .client
            .shared
            .call(self.admin.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).get_queue(request).await }
            })
            .await?;
        let parts = std::mem::take(&mut info.parts);
        let mut info = QueueInfo::from_wire(info);
        info.parts = parts.into_iter().map(PartInfo::from_wire).collect();
        Ok(info)
    }

    /// As [`Admin::list_queues_page`].
    ///
    /// # Errors
    /// As there.
    pub async fn list_queues_page(
        self,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<Extended<Queue>>, Option<String>), Error> {
        let page_token = page_token.unwrap_or_default();
        let request = v1::ListQueuesRequest { namespace: self.admin.namespace(), page_size, page_token };
        let response = self
            .admin
            .client
            .shared
            .call(self.admin.to_any_node(Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).list_queues(request).await }
            })
            .await?;
        let next = (!response.next_page_token.is_empty()).then_some(response.next_page_token);
        Ok((response.queues.into_iter().map(Queue::from_wire).collect(), next))
    }

    /// As [`Admin::list_queues`].
    ///
    /// # Errors
    /// As there.
    pub async fn list_queues(self) -> Result<Vec<Extended<Queue>>, Error> {
        let mut queues = Vec::new();
        let mut token = None;
        loop {
            let (page, next) = self.list_queues_page(limits::PAGE_SIZE, token).await?;
            queues.extend(page);
            match next {
                Some(next) => token = Some(next),
                None => return Ok(queues),
            }
        }
    }

    /// `relations` has the fields that name other queues.
    async fn create_queue_by(
        self,
        relations: v1::CreateQueueRequest,
        name: &str,
        settings: Extended<QueueSettings>,
        annotations: Annotations,
    ) -> Result<Extended<Queue>, Error> {
        let request = v1::CreateQueueRequest {
            namespace: self.admin.namespace(),
            name: name.to_owned(),
            settings: Some(settings.to_wire()),
            annotations: Some(annotations_to_wire(annotations)),
            ..relations
        };
        let queue = self
            .admin
            .client
            .shared
            .call(self.admin.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).create_queue(request).await }
            })
            .await?;
        Ok(Queue::from_wire(queue))
    }
}
