//! What SQS keeps with a queue: its settings in Phalanx, and annotations for everything that Phalanx does not
//! know, such as tags.

use phalanx_client::{Annotations, Client, Error, Extended, QueueInfo, QueueSettings};

use crate::wire::errors::ApiError;

/// Attempts of a change while others change the same queue.
const UPDATE_ATTEMPTS_MAX: u32 = 8;

/// A queue with everything that is kept with it.
#[derive(Clone, Debug)]
pub struct StoredQueue {
    /// Settings, annotations and counts.
    pub info: QueueInfo,
}

impl StoredQueue {
    /// An annotation that is a text.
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
    Ok(StoredQueue { info: client.admin().queue_info(name).await? })
}

/// Creates a queue.
///
/// # Errors
/// [`Error::AlreadyExists`].
pub async fn create(
    client: &Client,
    name: &str,
    settings: QueueSettings,
    annotations: Annotations,
) -> Result<(), Error> {
    let admin = client.admin();
    write_settings(settings, |settings| admin.create_queue_with(name, settings, annotations.clone())).await
}

/// Changes settings and annotations of a queue. If others change them at the same time, `change` is called
/// again with what is there then.
///
/// # Errors
/// Those of `change`; if the queue does not exist.
pub async fn update(
    client: &Client,
    name: &str,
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
        let update = write_settings(settings, |settings| {
            let settings = Extended::new(settings, queue.extra.clone());
            admin.extended().update_queue(name, settings, Some(annotations.clone()), Some(queue.version))
        });
        match update.await {
            Err(Error::VersionMismatch { .. }) if attempts_left > 0 => {}
            outcome => return outcome.map_err(ApiError::from),
        }
    }
}

/// Writes settings. A cluster that is being upgraded gets them without those of feature level 5.
async fn write_settings<T, F>(
    settings: QueueSettings,
    write: impl Fn(QueueSettings) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<T, Error>>,
{
    match write(settings.clone()).await {
        Err(error) if error.needs_feature_level() => {
            let older = QueueSettings { dead_letter_on: Vec::new(), count_all_deliveries: false, ..settings };
            write(older).await.map(drop)
        }
        outcome => outcome.map(drop),
    }
}
