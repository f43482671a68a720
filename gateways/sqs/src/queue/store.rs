//! What SQS keeps with a queue: its settings in Phalanx, and annotations for everything that Phalanx does not
//! know, such as tags.

use phalanx_client::{Annotations, Client, Error, Extended, ExtraQueueSettings, QueueInfo, QueueSettings};
use phalanx_gateway::{Features, has_relayed_dead_letters};
use phalanx_levels::Feature;

use crate::declarations;
use crate::wire::errors::{ApiError, INVALID_ATTRIBUTE_VALUE};

/// Attempts of a change while others change the same queue.
const UPDATE_ATTEMPTS_MAX: u32 = 8;

/// A queue with everything that is kept with it.
#[derive(Clone, Debug)]
pub struct StoredQueue {
    /// Settings, annotations and counts.
    pub info: QueueInfo,
    pub(crate) extra: ExtraQueueSettings,
    /// Whether it is from below feature level 11.
    pub(crate) is_recognised: bool,
}

impl StoredQueue {
    /// An annotation that is a string.
    #[must_use]
    pub fn text(&self, key: &str) -> Option<&str> {
        std::str::from_utf8(self.info.queue.annotations.get(key)?).ok()
    }
}

/// A queue with its counts.
///
/// # Errors
/// [`Error::QueueNotFound`].
pub async fn find(client: &Client, name: &str) -> Result<StoredQueue, Error> {
    let found = client.admin().extended().queue_info(name).await?;
    let is_recognised = found.declaration().is_recognised;
    Ok(StoredQueue { info: found.base, extra: found.extra, is_recognised })
}

/// Creates a queue.
///
/// # Errors
/// [`Error::AlreadyExists`].
pub async fn create(
    client: &Client,
    features: &Features,
    name: &str,
    settings: QueueSettings,
    parts: Option<u32>,
    annotations: Annotations,
) -> Result<(), Error> {
    let admin = client.admin().declaring(declarations::queue());
    let mut settings = Extended::new(settings, as_in_sqs(ExtraQueueSettings::default(), name));
    settings.extra.parts = parts;
    settings.fair_by.take_if(|_| parts.is_some());
    admin.extended().create_queue(name, "", as_of(features, settings), annotations).await.map(drop)
}

/// Changes settings and annotations of a queue. If others change them at the same time, `change` is called
/// again with what is there then.
///
/// # Errors
/// Those of `change`; if the queue does not exist.
pub async fn update(
    client: &Client,
    features: &Features,
    name: &str,
    change: impl Fn(&mut QueueSettings, &mut Annotations) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    update_with(client, features, name, false, change).await
}

/// Updates a queue so that a new retention also reaches the messages that it holds.
pub(crate) async fn update_retention(
    client: &Client,
    features: &Features,
    name: &str,
    change: impl Fn(&mut QueueSettings, &mut Annotations) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    update_with(client, features, name, true, change).await
}

async fn update_with(
    client: &Client,
    features: &Features,
    name: &str,
    sets_retention: bool,
    change: impl Fn(&mut QueueSettings, &mut Annotations) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let admin = client.admin();
    let mut attempts_left = UPDATE_ATTEMPTS_MAX;
    loop {
        let queue = admin.extended().queue_info(name).await?.queue();
        let mut settings = queue.settings.clone();
        let mut annotations = queue.annotations.clone();
        change(&mut settings, &mut annotations)?;
        attempts_left -= 1;
        let has_new_target = settings.dead_letter != queue.settings.dead_letter;
        if has_new_target && has_relayed_dead_letters(&queue.settings) {
            return Err(INVALID_ATTRIBUTE_VALUE.with(
                "Invalid value for the parameter RedrivePolicy. Reason: Another protocol routes the dead \
                 letters of this queue. Change that through its own API.",
            ));
        }
        let mut extra = queue.extra.clone();
        // An older queue gets what a new one has. In any other, these settings are an operator's choice.
        let is_older = queue.declaration().is_recognised;
        if sets_retention && is_older {
            extra = as_in_sqs(extra, name);
        }
        extra.ttl_retroactive |= sets_retention;
        // It counts for the change that sets it, so queues need not have it before.
        extra.delay_retroactive |= super::name::is_fifo(name) && settings.delay != queue.settings.delay;
        extra.targets_by_name |=
            (is_older || has_new_target) && super::attributes::has_redrive_policy(&annotations);
        let settings = as_of(features, Extended::new(settings, extra));
        match admin.extended().update_queue(name, settings, Some(annotations), Some(queue.version)).await {
            Err(Error::VersionMismatch { .. }) if attempts_left > 0 => {}
            outcome => return outcome.map(drop).map_err(ApiError::from),
        }
    }
}

fn as_in_sqs(mut extra: ExtraQueueSettings, name: &str) -> ExtraQueueSettings {
    extra.targets_by_name = true;
    extra.ttl_retroactive = true;
    extra.batch_by_group |= super::name::is_fifo(name);
    extra
}

/// Leaves out the settings that a cluster would refuse until it is upgraded.
fn as_of(features: &Features, mut settings: Extended<QueueSettings>) -> Extended<QueueSettings> {
    settings.extra.delay_retroactive &= features.has(Feature::Ends);
    settings.extra.targets_by_name &= features.has(Feature::NamedTargets);
    if !features.has(Feature::DeliverySettings) {
        settings.extra.ttl_retroactive = false;
        settings.extra.batch_by_group = false;
    }
    if !features.has(Feature::GatewayOptions) {
        settings.base.dead_letter_on.clear();
        settings.base.count_all_deliveries = false;
    }
    settings
}
