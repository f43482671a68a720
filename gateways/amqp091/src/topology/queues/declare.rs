//! `queue.declare`.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_client::{AccessAction, Annotations, Error, Extended, Queue, QueueInfo, QueueSettings};
use phalanx_gateway::is_name_of_topic;
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::declared::{DETACHED_WAIT, OLDER_EXPIRES_MIN};
use super::{DeclaredQueue, Lookup, QueueStatus, Queues, is_client_queue, within_quota};
use crate::codec::FieldTable;
use crate::declarations;
use crate::error::{ReplyCode, ReplyError};
use crate::statistics::Event;
use crate::topology::arguments::{self, Arguments};
use crate::topology::dead_letters::store_grants;
use crate::topology::errors::{Result, access_refused, precondition_failed};
use crate::topology::keys::{self, Place};

const DECLARE: &str = "amqp/queue.declare";
/// Longest wait for a name that is about to become free.
const NAME_WAIT: Duration = Duration::from_secs(20);
/// Shortest pause between two looks at such a name. Pauses grow with the time waited.
const NAME_PAUSE: Duration = Duration::from_millis(10);
/// Time for a connection that has just broken to lose what it has alone, when its client is back already.
pub(super) const RECONNECT_WAIT: Duration = Duration::from_millis(500);

/// What `queue.declare` asks for.
#[derive(Clone, Copy)]
pub(crate) struct QueueDeclaration<'a> {
    pub(crate) durable: bool,
    pub(crate) exclusive: bool,
    pub(crate) auto_delete: bool,
    pub(crate) arguments: &'a FieldTable,
}

impl Queues<'_> {
    /// Creates a queue, or checks that the one with this name is equivalent. An empty name gets a random one.
    pub(crate) async fn declare(self, name: &str, declaration: QueueDeclaration<'_>) -> Result<QueueStatus> {
        let host = &self.session.host;
        host.tallies.add(Event::QueueDeclared, 1);
        let wanted = self.wanted_queue(declaration);
        if name.is_empty() && wanted.is_stream {
            return Err(precondition_failed("Cannot declare a stream without a name"));
        }
        if name.is_empty() {
            let name = format!(
                "amq.gen-{}",
                URL_SAFE_NO_PAD.encode(self.session.client().random_id().to_u128().to_be_bytes())
            );
            wanted.check_valid(host.queue(&name))?;
            return self.create_queue(&name, wanted).await?.ok_or_else(|| host.queue(&name).locked());
        }
        let object = host.queue(name);
        if !self.session.may_redeclare(name) {
            self.session.authorize_configure(object, DECLARE, wanted.is_temporary())?;
        }
        wanted.check_valid(object)?;
        let began_at = Instant::now();
        // A client that has left a silent node waits for the end of its exclusive queue there.
        let wait = if declaration.exclusive { DETACHED_WAIT } else { NAME_WAIT };
        while began_at.elapsed() < wait {
            let status = match host.queues.look_up_and_tidy(name).await? {
                Lookup::Found(info) => self.redeclare_queue(&info, &wanted, began_at).await?,
                Lookup::Expired => None,
                Lookup::Missing => {
                    object.check_new()?;
                    // No gateway may still route by the bindings of an earlier queue of this name.
                    host.records.wait_until_effective().await;
                    self.create_queue(name, wanted.clone()).await?
                }
            };
            if let Some(status) = status {
                return Ok(status);
            }
            tokio::time::sleep(NAME_PAUSE.max(began_at.elapsed() / 16)).await;
        }
        Err(ReplyError::new(ReplyCode::InternalError, format!("{object} is still being deleted")))
    }

    /// A passive declaration. It keeps no queue, as monitors repeat it, so it waits until it is known whether
    /// an auto-delete queue has lost its last consumer.
    pub(crate) async fn declare_passively(self, name: &str) -> Result<QueueStatus> {
        let began_at = Instant::now();
        loop {
            let info = self.usable(name).await?;
            if !info.is_ending() || began_at.elapsed() >= DETACHED_WAIT {
                return Ok(QueueStatus::of(&info));
            }
            tokio::time::sleep(NAME_PAUSE.max(began_at.elapsed() / 16)).await;
        }
    }

    /// Makes the checks of a declaration from a file. Returns the queue if it exists. Unlike a client's
    /// declaration, this is no use of the queue, and all arguments must be the same.
    pub(crate) async fn plan(
        self,
        name: &str,
        declaration: QueueDeclaration<'_>,
    ) -> Result<Option<Extended<Queue>>> {
        let object = self.session.host.queue(name);
        let wanted = self.wanted_queue(declaration);
        object.check_new()?;
        wanted.check_valid(object)?;
        let queue = match self.session.client().admin().extended().queue_info(name).await {
            Err(error) if error.is_queue_missing() => {
                return self.check_creation(name, &wanted).map(|()| None);
            }
            found => found?.queue(),
        };
        let current = DeclaredQueue::of(&queue)
            .ok_or_else(|| precondition_failed(format!("{object} was created through another protocol")))?;
        self.session.owner.check_may_use(object, Some(&current))?;
        wanted.check_equivalent(object, &current)?;
        let names = wanted.arguments.keys().chain(current.arguments.keys()).map(String::as_str);
        let names: Vec<_> = names.filter(|name| *name != "x-queue-type").collect();
        arguments::check_same(object, &names, &wanted.arguments, &current.arguments)?;
        Ok(Some(queue))
    }

    /// The settings that a new queue would get under a quota of bytes.
    pub(crate) async fn planned_settings(
        self,
        name: &str,
        declaration: QueueDeclaration<'_>,
    ) -> Result<Extended<QueueSettings>> {
        let records = &self.session.host.records;
        let mut declared = self.wanted_queue(declaration);
        records.sync_for(Instant::now()).await?;
        declared.policy = records.read().policies.definition(name, declared.is_quorum);
        let mut settings = self.implied_settings(name, &declared);
        if let Some(share) = settings.extra.ready_bytes_max {
            settings.bytes_max = Some(share);
            settings.body_bytes_max = settings.body_bytes_max.min(Some(share));
        }
        Ok(settings)
    }

    /// A stream that [`Self::plan`] has accepted, with what the policies say now.
    pub(crate) fn planned_stream(self, name: &str, declaration: QueueDeclaration<'_>) -> DeclaredQueue {
        let declared = self.wanted_queue(declaration);
        let policy =
            self.session.host.records.read().policies.definition_for(name, declared.policy_target(), 0);
        DeclaredQueue { policy, ..declared }
    }

    /// The settings that follow from a declaration and its policies.
    pub(crate) fn implied_settings(self, name: &str, declared: &DeclaredQueue) -> Extended<QueueSettings> {
        let records = &self.session.host.records;
        let marked = records.read().policies.definition_since(
            name,
            declared.is_quorum,
            Feature::ZeroReadyLimits.level(),
        );
        self.settings_with_marks(name, declared, &marked)
    }

    /// `marked` is what those policies say whose limits of 0 count.
    pub(super) fn settings_with_marks(
        self,
        name: &str,
        declared: &DeclaredQueue,
        marked: &Arguments,
    ) -> Extended<QueueSettings> {
        let limits = &self.session.host.length_limits;
        let mut settings = Extended::from(declared.settings(name));
        settings.extra.parts = declared.parts();
        limits.count_only_ready(&mut settings);
        limits.round_expiry(&mut settings);
        if limits.has_ready_max() {
            declared.add_delivery_settings(&mut settings);
        }
        let mut with_zero = settings.clone();
        let is_zero = declared.add_zero_limits(marked, &mut with_zero) && limits.has_zero_limits();
        if is_zero { with_zero } else { settings }
    }

    /// Whether a declaration was interrupted before it stored where dead letters go.
    pub(crate) fn is_incomplete(self, queue: &Queue) -> bool {
        queue.settings.dead_letter.is_some() && self.session.host.dead_letter_routes.find(queue).is_none()
    }

    fn wanted_queue(self, declaration: QueueDeclaration<'_>) -> DeclaredQueue {
        let QueueDeclaration { durable, exclusive, auto_delete, arguments } = declaration;
        let arguments = arguments::from_table(arguments);
        let is_quorum = match arguments::text(&arguments, "x-queue-type") {
            Some(kind) if kind != "undefined" => kind == "quorum",
            _ => self.session.settings.is_quorum_default && durable && !exclusive && !auto_delete,
        };
        let connection = exclusive.then(|| self.session.owner.id.clone());
        let is_stream = arguments::text(&arguments, "x-queue-type") == Some("stream");
        DeclaredQueue {
            durable,
            auto_delete,
            is_quorum,
            is_stream,
            connection,
            arguments,
            ..DeclaredQueue::default()
        }
    }

    /// `None`: the queue has just changed, or belongs to a connection that may have ended.
    async fn redeclare_queue(
        self,
        info: &Extended<QueueInfo>,
        wanted: &DeclaredQueue,
        began_at: Instant,
    ) -> Result<Option<QueueStatus>> {
        let object = self.session.host.queue(&info.queue.name);
        let current = DeclaredQueue::of(&info.queue);
        let connection = current.as_ref().and_then(|current| current.connection.as_ref());
        if connection != wanted.connection.as_ref() {
            if self.session.host.owners.delete_if_orphaned(&info.queue).await? {
                let is_stuck = info.leaving > 0 && began_at.elapsed() >= NAME_WAIT / 2;
                return if is_stuck { Err(object.locked()) } else { Ok(None) };
            }
            let may_be_freed = connection.is_some()
                && wanted.connection.is_some()
                && (began_at.elapsed() < RECONNECT_WAIT
                    || (info.leaving > 0 && began_at.elapsed() < NAME_WAIT / 2)
                    || self.session.host.owners.is_gateway_away(&info.queue).await?);
            return if may_be_freed { Ok(None) } else { Err(object.locked()) };
        }
        if let Some(current) = current {
            wanted.check_equivalent(object, &current)?;
            if current.is_stream {
                return Ok(Some(QueueStatus::of(info)));
            }
            if !Box::pin(self.check_overrides(&info.queue(), &current)).await? {
                return Ok(None);
            }
            self.complete_queue(&info.queue, current).await?;
        } else {
            Box::pin(self.check_is_no_topic(&info.queue.name)).await?;
            if wanted.is_stream {
                return Err(precondition_failed(format!("{object} is of another protocol, and no stream")));
            }
            if !Box::pin(self.declare_foreign(info, wanted)).await? {
                return Ok(None);
            }
        }
        if info.is_ending() {
            match self.session.host.client.admin().redeclare_queue(&info.queue).await {
                Err(error) if error.is_queue_missing() => return Ok(None),
                redeclared => redeclared?,
            }
        }
        Ok(Some(QueueStatus::of(info)))
    }

    async fn check_is_no_topic(self, name: &str) -> Result<()> {
        let host = &self.session.host;
        if is_name_of_topic(&host.client.admin(), name).await? {
            return Err(precondition_failed(format!(
                "{} cannot be declared: a topic has its name",
                host.queue(name)
            )));
        }
        Ok(())
    }

    /// `None`: the name is taken by now, or not free yet.
    async fn create_queue(self, name: &str, mut declared: DeclaredQueue) -> Result<Option<QueueStatus>> {
        let host = &self.session.host;
        let admin = host.client.admin().declaring(declarations::queue(&declared));
        let admin = admin.extended();
        self.check_creation(name, &declared)?;
        host.records.sync_for(Instant::now()).await?;
        if declared.is_stream {
            return Box::pin(self.create_stream(name, declared)).await;
        }
        declared.set_at_level = host.length_limits.mark_for(&declared.arguments);
        declared.policy = host.records.read().policies.definition(name, declared.is_quorum);
        let settings = self.implied_settings(name, &declared);
        host.dead_letter_routes.create_transit_queue(&settings).await?;
        let annotations = declared.annotate(Annotations::new());
        let created = if declared.connection.is_some() {
            let owner = self.session.owner.add(name).await?;
            within_quota(&host.length_limits, name, settings, |settings| {
                admin.create_owned_queue(name, &owner, settings, annotations.clone())
            })
            .await
        } else {
            within_quota(&host.length_limits, name, settings, |settings| {
                admin.create_queue(name, "", settings, annotations.clone())
            })
            .await
        };
        let queue = match created {
            Err(Error::AlreadyExists { .. }) => return Ok(None),
            // If the queue was created all the same, the sweep deletes it after this session.
            other => other.inspect_err(|_| self.session.owner.forget(name))?,
        };
        host.tallies.add(Event::QueueCreated, 1);
        self.complete_queue(&queue, declared).await?;
        if queue.settings.expires.is_some_and(|expires| expires < OLDER_EXPIRES_MIN) {
            // The creation has taken a good part of so short a time, which must count from the confirmation.
            host.queues.look_up(name).await?;
        }
        Ok(Some(QueueStatus::of_new(&queue)))
    }

    pub(super) fn check_creation(self, name: &str, declared: &DeclaredQueue) -> Result<()> {
        if !is_client_queue(name) {
            return Err(access_refused(format!("queue name '{name}' has a prefix that Phalanx reserves")));
        }
        self.authorize_creation(name, declared)?;
        if declared.is_stream {
            self.session.host.queue(name).require(self.session.features(), Feature::Streams)?;
            return keys::check_arguments(Place::Stream, &declared.arguments);
        }
        // Only here, because a queue from an older version may have arguments that are refused now.
        let place = if declared.is_quorum { Place::QuorumQueue } else { Place::Queue };
        keys::check_arguments(place, &declared.arguments)
    }

    /// Stores where dead letters go. If a gateway dies before that, its client declares the queue again.
    async fn complete_queue(self, queue: &Queue, mut declared: DeclaredQueue) -> Result<()> {
        let host = &self.session.host;
        if !self.is_incomplete(queue) {
            return Ok(());
        }
        self.authorize_creation(&queue.name, &declared)?;
        // Whoever manages a queue can write its annotation, so the policy in there proves nothing.
        declared.policy = host.records.read().policies.definition(&queue.name, declared.is_quorum);
        let declared_by = self
            .session
            .caller
            .current()
            .name
            .clone()
            .filter(|_| declared.own_dead_letter_exchange().is_some());
        host.dead_letter_routes.put(queue, &declared, declared_by, None).await?;
        Box::pin(store_grants(host, vec![queue.name.clone()], None)).await
    }

    /// A dead-letter exchange takes messages out of the queue, and publishes them.
    pub(super) fn authorize_creation(self, name: &str, declared: &DeclaredQueue) -> Result<()> {
        let host = &self.session.host;
        self.session.authorize_configure(host.queue(name), DECLARE, declared.is_temporary())?;
        let Some(exchange) = declared.own_dead_letter_exchange() else { return Ok(()) };
        self.session.authorize(AccessAction::Receive, host.queue(name), DECLARE)?;
        let grant = self.session.authorize_exchange(exchange, DECLARE)?;
        if let ("", Some(queue)) = (exchange, declared.dead_letter_key()) {
            self.session.authorize_target(grant, queue, DECLARE)?;
        }
        Ok(())
    }
}
