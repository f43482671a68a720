//! Creates, updates, lists and deletes queues.

use phalanx_levels::Feature;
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
    /// Creates a queue. If a queue with the same name and settings already exists, it is returned.
    ///
    /// # Errors
    /// Returns [`Error::AlreadyExists`] if the queue exists with different settings or is being deleted.
    pub async fn create_queue(&self, name: &str, settings: QueueSettings) -> Result<Queue, Error> {
        self.create_queue_beside(name, "", settings).await
    }

    /// Creates a queue like [`Self::create_queue`], on the same shard as the queue or topic `beside`, so that
    /// both can take part in one [transaction](crate::Transaction).
    ///
    /// # Errors
    /// Returns the same errors as [`Self::create_queue`], [`Error::Invalid`] if `beside` does not exist, and
    /// [`Error::AlreadyExists`] if the queue exists on another shard.
    pub async fn create_queue_beside(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, beside, settings, Annotations::new()).await
    }

    /// Creates a queue like [`Self::create_queue`], with annotations. If `annotations` is empty, an existing
    /// queue matches whatever annotations it has.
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
    /// Returns the same errors as [`Self::create_queue`]. Also returns [`Error::AlreadyExists`] if the queue
    /// exists with different annotations, and [`Error::Invalid`] if the annotations are too large or need a
    /// cluster [upgrade](Self::upgrade).
    pub async fn create_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        self.create_queue_beside_with(name, "", settings, annotations).await
    }

    /// Creates a colocated queue like [`Self::create_queue_beside`], with annotations.
    ///
    /// # Errors
    /// Returns the errors of [`Self::create_queue_beside`] and of [`Self::create_queue_with`].
    pub async fn create_queue_beside_with(
        &self,
        name: &str,
        beside: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        Ok(self.extended().create_queue(name, beside, settings.into(), annotations).await?.base)
    }

    /// Creates a queue that is deleted when the queue `owner` is deleted or expires. It otherwise works like
    /// [`Self::create_queue_with`].
    ///
    /// This lets one consumer of an `auto_delete` queue keep any number of temporary queues alive.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::create_queue_with`]. Also returns [`Error::Invalid`] if the owner
    /// does not exist or has an owner itself, and [`Error::AlreadyExists`] if the queue exists without that
    /// owner.
    pub async fn create_owned_queue(
        &self,
        name: &str,
        owner: &str,
        settings: QueueSettings,
        annotations: Annotations,
    ) -> Result<Queue, Error> {
        Ok(self.extended().create_owned_queue(name, owner, settings.into(), annotations).await?.base)
    }

    /// Replaces the settings of a queue. With `if_version`, it succeeds only if the queue still has that
    /// version. The [extra settings](Self::extended) are unchanged.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::VersionMismatch`] if its
    /// settings were modified concurrently. Returns [`Error::OutcomeUnknown`] if that conflict follows an
    /// attempt of this call that may have been applied.
    pub async fn update_queue(
        &self,
        name: &str,
        settings: QueueSettings,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        self.update_queue_with(name, settings, None, if_version).await
    }

    /// Updates a queue like [`Self::update_queue`], and replaces all its annotations unless `annotations` is
    /// `None`.
    ///
    /// # Errors
    /// Returns the errors of [`Self::update_queue`], and those of [`Self::create_queue_with`] for the
    /// annotations.
    pub async fn update_queue_with(
        &self,
        name: &str,
        settings: QueueSettings,
        annotations: Option<Annotations>,
        if_version: Option<u64>,
    ) -> Result<Queue, Error> {
        Ok(self.keeping_extras().update_queue(name, settings.into(), annotations, if_version).await?.base)
    }

    /// Deletes a queue and its messages, and returns when the name can be reused. A queue that is recreated
    /// under the same name in the meantime is not affected.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn delete_queue(&self, name: &str) -> Result<(), Error> {
        self.delete_queue_if(name, false, false).await
    }

    /// Deletes a queue like [`Self::delete_queue`], but only if it has no messages besides those in flight
    /// (`is_empty`), or no consumer (`is_unused`). No send or consumer comes between the check and the
    /// deletion. A condition requires feature level 11, and a queue that is not partitioned.
    ///
    /// # Errors
    /// Returns [`Error::VersionMismatch`] if a condition does not hold, and [`Error::QueueNotFound`] if the
    /// queue does not exist.
    pub async fn delete_queue_if(&self, name: &str, is_empty: bool, is_unused: bool) -> Result<(), Error> {
        let uid = self.resource_version(QUEUE, name).await?.uid;
        if is_empty || is_unused {
            let key = self.client.key(name);
            self.client.shared.require_level(&key, Feature::Redeclarations, "a conditional deletion").await?;
        }
        let request = v1::DeleteQueueRequest {
            namespace: self.namespace(),
            name: name.to_owned(),
            uid,
            if_empty: is_empty,
            if_unused: is_unused,
        };
        self.client
            .shared
            .call(self.to_any_node(Idempotency::Idempotent), |target, _| {
                let request = request.clone();
                async move { ok_if_deleted(queues_client(&target).delete_queue(request).await) }
            })
            .await?;
        Ok(())
    }

    /// Does to a queue what creating it again would do, without comparing its settings: if it
    /// [is ending](Extended::is_ending), it stays until it has had another consumer. Requires feature level
    /// 11.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue has already ended.
    pub async fn redeclare_queue(&self, queue: &Queue) -> Result<(), Error> {
        let key = self.client.key(&queue.name);
        self.client.shared.require_level(&key, Feature::Redeclarations, "a redeclaration").await?;
        let request = v1::CreateQueueRequest {
            namespace: self.namespace(),
            name: queue.name.clone(),
            // The audit log then counts it among the calls about temporary queues.
            settings: Some(v1::QueueSettings {
                auto_delete: queue.settings.auto_delete,
                ..Default::default()
            }),
            redeclared_uid: queue.uid,
            ..Default::default()
        };
        let call = self.client.shared.call(self.to_any_node(Idempotency::Idempotent), |target, _| {
            let request = request.clone();
            async move { queues_client(&target).create_queue(request).await }
        });
        call.await.map(drop)
    }

    /// Returns the settings, counts and consumers of a queue. The read is linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist.
    pub async fn queue_info(&self, name: &str) -> Result<QueueInfo, Error> {
        Ok(self.extended().queue_info(name).await?.base)
    }

    /// Returns one page of the namespace's queues, sorted by name, and the token for the next page (`None`
    /// after the last page). `page_size` is at most 1,000.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the page token is invalid.
    pub async fn list_queues_page(
        &self,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<(Vec<Queue>, Option<String>), Error> {
        let (page, next) = self.extended().list_queues_page(page_size, page_token).await?;
        Ok((bases(page), next))
    }

    /// Returns all queues of the namespace, sorted by name.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn list_queues(&self) -> Result<Vec<Queue>, Error> {
        self.extended().list_queues().await.map(bases)
    }
}

impl ExtendedAdmin<'_> {
    /// Creates a queue. Like [`Admin::create_queue_beside_with`], but includes the extra settings. If
    /// `beside` is empty, the cluster chooses the shard.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_queue_beside_with`].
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

    /// Creates a queue that is deleted with its owner. Like [`Admin::create_owned_queue`], but includes the
    /// extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::create_owned_queue`].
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

    /// Replaces the settings of a queue. Like [`Admin::update_queue_with`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::update_queue_with`].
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

    /// Returns the settings, counts and consumers of a queue. Like [`Admin::queue_info`], but includes the
    /// extra settings and the queue's parts.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::queue_info`].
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
        let is_ending = info.is_ending;
        let body_bytes = info.body_bytes;
        let mut info = QueueInfo::from_wire(info);
        info.is_ending = is_ending;
        info.body_bytes = body_bytes;
        info.parts = parts.into_iter().map(PartInfo::from_wire).collect();
        Ok(info)
    }

    /// Returns one page of the namespace's queues. Like [`Admin::list_queues_page`], but includes the extra
    /// settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::list_queues_page`].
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

    /// Returns all queues of the namespace. Like [`Admin::list_queues`], but includes the extra settings.
    ///
    /// # Errors
    /// Returns the same errors as [`Admin::list_queues`].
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

    /// Creates a queue. `relations` supplies the request's fields that name other queues.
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
            declaration: self.admin.declaration_to_wire(),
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
