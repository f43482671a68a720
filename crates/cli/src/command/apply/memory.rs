//! Stores the [`AppliedSettings`] of a namespace in one record, so that `apply` changes no resource for them.

use phalanx_client::{Client, Error};

use crate::resources::{AppliedSettings, KNOWN_LEVEL};
use crate::terminal::output::note;

const KIND: &str = AppliedSettings::RECORD_KIND;
const KEY: &str = "settings";
/// How often the record is read again because another `apply` has changed it.
const ATTEMPTS_MAX: usize = 8;

/// Returns the settings and the record's version, which is 0 if there is none.
pub(super) async fn read(client: &Client) -> Result<(AppliedSettings, u64), Error> {
    match client.records().get(KIND, KEY).await {
        Ok(Some(record)) => Ok((serde_json::from_slice(&record.value).unwrap_or_default(), record.version)),
        Ok(None) | Err(Error::Denied { .. }) => Ok(Default::default()),
        Err(error) if error.needs_feature_level() => Ok(Default::default()),
        Err(error) => Err(error),
    }
}

/// Changes the record, and returns whether that has succeeded. A failure is only a note: files need no
/// permission for records, and a later run names each setting that it keeps.
pub(super) async fn change(client: &Client, change: impl Fn(&mut AppliedSettings)) -> bool {
    let mut outcome = Ok(());
    for _ in 0..ATTEMPTS_MAX {
        outcome = try_change(client, &change).await;
        if !matches!(outcome, Err(Error::VersionMismatch { .. })) {
            break;
        }
    }
    if let Err(error) = &outcome {
        note(&format!(
            "the cluster does not remember this file's settings ({error}): without `{KNOWN_LEVEL}`, deleting \
             a line may not turn its setting off"
        ));
    }
    outcome.is_ok()
}

async fn try_change(client: &Client, change: &impl Fn(&mut AppliedSettings)) -> Result<(), Error> {
    let (before, version) = read(client).await?;
    let mut after = before.clone();
    change(&mut after);
    if after == before {
        Ok(())
    } else if before.is_empty() && version != 0 {
        // This command stores no empty record, so a program or a later release has written that one.
        Err(Error::Invalid { message: format!("the record {KEY} of the kind {KIND} has another form") })
    } else if after.is_empty() {
        client.records().delete(KIND, KEY, Some(version)).await
    } else {
        let value = serde_json::to_vec(&after).expect("a map of strings is JSON");
        client.records().put(KIND, KEY, value, Some(version)).await.map(drop)
    }
}
