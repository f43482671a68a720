//! Changes of a few settings or annotations. An update replaces all of them, and operators and other gateways
//! write the same objects. So a change is applied to what is stored, and is repeated if that has changed.

use phalanx_client::{Admin, Annotations, Error, Extended, QueueSettings, SubscriptionSettings};

/// Attempts of a change while others change the same object.
const ATTEMPTS_MAX: u32 = 16;

/// Changes a queue, and writes nothing if `change` leaves it as it is.
///
/// # Errors
/// Those of an update. [`Error::VersionMismatch`] means that others kept changing the queue.
pub async fn edit_queue(
    admin: &Admin,
    name: &str,
    change: impl Fn(&mut Extended<QueueSettings>, &mut Annotations),
) -> Result<(), Error> {
    retry_on_conflict(|| async {
        let queue = admin.extended().queue_info(name).await?.queue();
        let Some((settings, annotations)) = changed(queue.settings(), &queue.annotations, &change) else {
            return Ok(());
        };
        admin.extended().update_queue(name, settings, annotations, Some(queue.version)).await.map(drop)
    })
    .await
}

/// Changes a subscription like [`edit_queue`]. `topic` is empty for a standalone one.
///
/// # Errors
/// The same as for [`edit_queue`].
pub async fn edit_subscription(
    admin: &Admin,
    topic: &str,
    name: &str,
    change: impl Fn(&mut Extended<SubscriptionSettings>, &mut Annotations),
) -> Result<(), Error> {
    retry_on_conflict(|| async {
        let found = admin.extended().subscription(topic, name).await?;
        let Some((settings, annotations)) = changed(found.settings(), &found.annotations, &change) else {
            return Ok(());
        };
        let version = Some(found.version);
        admin.extended().update_subscription(topic, name, settings, annotations, version).await.map(drop)
    })
    .await
}

/// Whether a gateway passes the queue's dead letters on, from a queue of its own. No other gateway may
/// replace that target, because the owner's clients would go on being told that it is in force.
#[must_use]
pub fn has_relayed_dead_letters(settings: &QueueSettings) -> bool {
    settings.dead_letter.as_ref().is_some_and(|target| target.starts_with(crate::RESERVED_PREFIX))
}

/// The new settings, with the annotations if those have changed. `None`: nothing has changed.
fn changed<S: Clone + PartialEq>(
    before: S,
    stored: &Annotations,
    change: impl Fn(&mut S, &mut Annotations),
) -> Option<(S, Option<Annotations>)> {
    let mut settings = before.clone();
    let mut annotations = stored.clone();
    change(&mut settings, &mut annotations);
    let annotations = Some(annotations).filter(|annotations| annotations != stored);
    (settings != before || annotations.is_some()).then_some((settings, annotations))
}

async fn retry_on_conflict<F: Future<Output = Result<(), Error>>>(
    attempt: impl Fn() -> F,
) -> Result<(), Error> {
    for _ in 1..ATTEMPTS_MAX {
        match Box::pin(attempt()).await {
            Err(Error::VersionMismatch { .. }) => {}
            outcome => return outcome,
        }
    }
    Box::pin(attempt()).await
}
