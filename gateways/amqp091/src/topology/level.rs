//! The feature level of the cluster, for what older nodes would get wrong.

use std::time::Duration;

use phalanx_client::{Admin, Error};

/// How often, and after which pause, a cluster that is being founded is asked again.
const FOUNDING_LOOKS_MAX: u32 = 50;
const FOUNDING_PAUSE: Duration = Duration::from_millis(100);

/// A new cluster reports level 1 for a moment. That must not refuse its first declarations.
pub(crate) async fn feature_level(admin: &Admin) -> Result<u32, Error> {
    for _ in 0..FOUNDING_LOOKS_MAX {
        match admin.status().await?.feature_level {
            ..=1 => tokio::time::sleep(FOUNDING_PAUSE).await,
            level => return Ok(level),
        }
    }
    Ok(1)
}
