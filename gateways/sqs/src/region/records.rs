//! Records that decide what a name means while no queue or topic has it. They are never revoked.
//!
//! A *claim* assigns a plain name to a region. Claims are stored in a fixed number of buckets, because
//! temporary queues would fill the catalog with a record each. A *pin* covers the rare name that a claim does
//! not explain: a plain name stays shared, and a qualified one stays in use.
//!
//! Below feature level 10, nothing is claimed by using it. Buckets of the same form have the *first user* of
//! each name then, so that a second region can pin it.

use std::collections::BTreeMap;

use phalanx_client::{Client, Error};

use crate::call::hashed_id;

const KIND: &str = "~gateway.sqs.region";
/// Buckets of a namespace. Part of the stored format.
const BUCKET_COUNT: u128 = 1024;
/// Claims in a bucket. Part of the stored format.
const BUCKET_CLAIMS_MAX: usize = 64;
/// A full bucket must fit a record. No longer region fits a qualified name, bytes.
const REGION_BYTES_MAX: usize = 255;
/// Begins the keys of the buckets with claims. No queue or topic has such a name, so it is no pin's key.
const CLAIMS: &str = "~claims-";
/// Begins the keys of the buckets with first users.
const FIRST_USERS: &str = "~users-";

#[derive(Default)]
struct ClaimBucket {
    /// Regions, by the names in Phalanx.
    claims: BTreeMap<String, String>,
    version: u64,
}

impl ClaimBucket {
    async fn read(client: &Client, key: &str) -> Result<Self, Error> {
        let Some(record) = client.records().get(KIND, key).await? else { return Ok(Self::default()) };
        let claims = serde_json::from_slice(&record.value).map_err(|error| Error::Invalid {
            message: format!("the record {key} of the kind {KIND} is damaged: {error}"),
        })?;
        Ok(Self { claims, version: record.version })
    }

    /// A full bucket never changes, and gives all further names to the region that has most of it.
    fn claimant(&self, stored: &str) -> Option<&String> {
        let listed = self.claims.get(stored);
        if listed.is_some() || self.claims.len() < BUCKET_CLAIMS_MAX {
            return listed;
        }
        self.claims.values().max_by_key(|region| self.claims.values().filter(|one| one == region).count())
    }
}

fn bucket_key(prefix: &str, stored: &str) -> String {
    format!("{prefix}{}", hashed_id(&[stored]).to_u128() % BUCKET_COUNT)
}

/// The region that has a plain name.
pub(super) async fn claimant(client: &Client, stored: &str) -> Result<Option<String>, Error> {
    Ok(ClaimBucket::read(client, &bucket_key(CLAIMS, stored)).await?.claimant(stored).cloned())
}

/// The region that has used a name first below feature level 10.
pub(super) async fn first_user(client: &Client, stored: &str) -> Result<Option<String>, Error> {
    Ok(ClaimBucket::read(client, &bucket_key(FIRST_USERS, stored)).await?.claimant(stored).cloned())
}

/// Makes `region` the first user of a name that has none. Returns whether it is that.
pub(super) async fn note_user(client: &Client, stored: &str, region: &str) -> Result<bool, Error> {
    enter(client, &bucket_key(FIRST_USERS, stored), stored, region).await
}

/// Gives a plain name to `region` if it is free. Returns whether that region has it.
pub(super) async fn claim(client: &Client, stored: &str, region: &str) -> Result<bool, Error> {
    enter(client, &bucket_key(CLAIMS, stored), stored, region).await
}

async fn enter(client: &Client, key: &str, stored: &str, region: &str) -> Result<bool, Error> {
    if region.len() > REGION_BYTES_MAX {
        return Err(Error::Invalid { message: format!("a region has at most {REGION_BYTES_MAX} bytes") });
    }
    // Each lost race adds a claim to the bucket, so this ends when that is full at the latest.
    loop {
        let mut bucket = ClaimBucket::read(client, key).await?;
        if let Some(claimant) = bucket.claimant(stored) {
            return Ok(claimant == region);
        }
        bucket.claims.insert(stored.to_owned(), region.to_owned());
        let value = serde_json::to_vec(&bucket.claims).expect("a map of texts is JSON");
        match client.records().put(KIND, key, value, Some(bucket.version)).await {
            Err(Error::VersionMismatch { .. }) => {}
            written => return written.map(|_| true),
        }
    }
}

/// The names in Phalanx that are pinned, plain and qualified.
pub(super) async fn pinned(client: &Client) -> Result<impl Iterator<Item = String> + use<>, Error> {
    let records = client.records().list(KIND, "").await?;
    Ok(records.into_iter().map(|record| record.key).filter(|key| !key.starts_with('~')))
}

pub(super) async fn is_pinned(client: &Client, stored: &str) -> Result<bool, Error> {
    Ok(client.records().get(KIND, stored).await?.is_some())
}

/// `region` only tells operators who needed the pin.
pub(super) async fn pin(client: &Client, stored: &str, region: &str) -> Result<(), Error> {
    if is_pinned(client, stored).await? {
        return Ok(());
    }
    match client.records().put(KIND, stored, region.to_owned(), Some(0)).await {
        Err(Error::VersionMismatch { .. }) => Ok(()),
        written => written.map(drop),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_bucket_keeps_its_claims_and_gives_all_other_names_to_its_main_region() {
        let mut bucket = ClaimBucket::default();
        for number in 0..63 {
            bucket.claims.insert(format!("q{number}"), "eu-west-1".to_owned());
        }
        assert_eq!(bucket.claimant("new"), None);
        bucket.claims.insert("trial".to_owned(), "us-east-1".to_owned());
        assert_eq!(bucket.claimant("trial").unwrap(), "us-east-1");
        assert_eq!(bucket.claimant("new").unwrap(), "eu-west-1");
    }
}
