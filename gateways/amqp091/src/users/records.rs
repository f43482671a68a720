//! The records beside access entries, as JSON. Fields are only ever added.

use std::collections::HashMap;
use std::sync::Arc;

use phalanx_client::{Error, Records};
use phalanx_gateway::FeatureLevel;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::password::Derivation;

/// Older nodes would show these records to everybody, and refuse the passwords.
pub(crate) const USER_RECORDS_LEVEL: u32 = 9;
/// By its prefix, only gateways and administrators can read it.
pub(super) const KIND: &str = "~gateway.secret.amqp";
pub(super) const USER_PREFIX: &str = "user/";
/// The user follows, whose name has no slash, then a slash and the virtual host.
const PERMISSION_PREFIX: &str = "permission/";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct UserRecord {
    pub(crate) tags: Vec<String>,
    pub(crate) password: Option<Derivation>,
}

/// `configure`, `write` and `read`.
pub(crate) type WrittenPermission = [WrittenPattern; 3];

/// An expression, and the rules that were made of it. It is shown only while the user has just these.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct WrittenPattern {
    pub(crate) text: String,
    /// The rules that allow, as one expression.
    pub(crate) allowed: String,
    /// The rules that deny, each as an expression. They go when the permission is replaced.
    pub(crate) excluded: Vec<String>,
    /// The rules allow less than the text.
    pub(crate) is_narrowed: bool,
}

/// Acts in the gateway's name. Below [`USER_RECORDS_LEVEL`] it stores nothing.
pub(crate) struct UserRecords {
    records: Records,
    level: Arc<FeatureLevel>,
}

impl UserRecords {
    pub(crate) fn new(records: Records, level: Arc<FeatureLevel>) -> Self {
        Self { records, level }
    }

    pub(crate) async fn are_kept(&self) -> Result<bool, Error> {
        self.level.has_reached(USER_RECORDS_LEVEL).await
    }

    pub(crate) async fn users(&self) -> Result<HashMap<String, UserRecord>, Error> {
        self.list(USER_PREFIX).await
    }

    /// By user and virtual host.
    pub(crate) async fn permissions(&self) -> Result<Vec<(String, String, WrittenPermission)>, Error> {
        let all = self.list(PERMISSION_PREFIX).await?.into_iter();
        let split = |(key, written): (String, _)| {
            key.split_once('/').map(|(user, host)| (user.to_owned(), host.to_owned(), written))
        };
        Ok(all.filter_map(split).collect())
    }

    pub(crate) async fn put_user(&self, user: &str, record: &UserRecord) -> Result<(), Error> {
        let record = Some(record).filter(|record| **record != UserRecord::default());
        self.store(&format!("{USER_PREFIX}{user}"), record).await
    }

    /// `None` deletes it.
    pub(crate) async fn put_permission(
        &self,
        user: &str,
        host: &str,
        written: Option<&WrittenPermission>,
    ) -> Result<(), Error> {
        self.store(&format!("{PERMISSION_PREFIX}{user}/{host}"), written).await
    }

    /// Deletes all records of a user.
    pub(crate) async fn forget(&self, user: &str) -> Result<(), Error> {
        for record in self.records.list(KIND, &format!("{PERMISSION_PREFIX}{user}/")).await? {
            self.records.delete(KIND, &record.key, None).await?;
        }
        self.put_user(user, &UserRecord::default()).await
    }

    async fn list<T: DeserializeOwned>(&self, prefix: &str) -> Result<HashMap<String, T>, Error> {
        let records = self.records.list(KIND, prefix).await?;
        let decoded = records.iter().filter_map(|record| {
            Some((record.key.strip_prefix(prefix)?.to_owned(), serde_json::from_slice(&record.value).ok()?))
        });
        Ok(decoded.collect())
    }

    async fn store(&self, key: &str, value: Option<&impl Serialize>) -> Result<(), Error> {
        if !self.are_kept().await? {
            return Ok(());
        }
        let Some(value) = value else { return self.records.delete(KIND, key, None).await };
        let value = serde_json::to_vec(value).expect("all keys are text");
        self.records.put(KIND, key, value, None).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stored_records_stay_readable_and_derive_the_same_passwords() {
        let (_broker, client) = phalanx_gateway_testkit::start_node().await;
        for line in include_str!("../../tests/golden/user-records.txt").lines() {
            let (key, value) = line.split_once(' ').unwrap();
            client.records().put(KIND, key, value, None).await.unwrap();
        }
        let records = UserRecords::new(client.records(), Arc::new(FeatureLevel::new(client)));
        let users = records.users().await.unwrap();
        let derive = |user: &str, password| users[user].password.as_ref().unwrap().derive(password);
        assert_eq!(derive("ann", "pw").unwrap(), "rRQTsIE4qwSV/BIqnmKEpo0Pevk4fdL0gv1HCeV3j5c=");
        assert_eq!(derive("bob", "pw").unwrap(), "wlSsAquyKzp89a1EP5IeSSF9vnHqJO2eixC1XrSY2ro=");
        assert_eq!(derive("ann", ""), None);
        let (user, host, written) = &records.permissions().await.unwrap()[0];
        assert_eq!([user, host, &written[0].text, &written[1].excluded[0]], ["ann", "/", "shop", "^a.*"]);
    }
}
