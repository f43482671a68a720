//! Records: a replicated key-value store for small values that programs share.

mod watch;

use bytes::Bytes;
use phalanx_proto::v1;
use phalanx_proto::v1::records_client::RecordsClient;

pub use watch::{RecordChange, RecordWatch};

use crate::call::Idempotency;
use crate::client::Client;
use crate::error::Error;
use crate::limits;
use crate::router::Target;

/// Maximum number of attempts of a write without `if_version` that conflicts with concurrent writes.
const CHANGE_ATTEMPTS_MAX: u32 = 8;

/// A small shared value, identified by its kind and key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The kind of the record, which groups related keys. Programs choose their own kinds.
    pub kind: String,
    /// The key of the record, unique within its namespace and kind.
    pub key: String,
    /// The value of the record.
    pub value: Bytes,
    /// The version of the record's last change. Versions increase across all records of the cluster.
    pub version: u64,
}

impl Record {
    fn from_wire(record: v1::Record) -> Self {
        let v1::Record { kind, key, value, version } = record;
        Self { kind, key, value, version }
    }
}

/// A page of records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordPage {
    /// The records, sorted by kind and key.
    pub records: Vec<Record>,
    /// The token for the next page, or `None` if this is the last page.
    pub next_page_token: Option<String>,
    /// The version up to which the page reflects all changes. Pass it to [`Records::watch_after`] to continue
    /// from there.
    pub version: u64,
}

/// A key-value store for the records of a namespace. Created by [`Client::records`].
///
/// Records are values of at most 64 KiB that programs share, such as the configuration that all processes of
/// a gateway need.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// let records = client.records();
/// let version = records.put("task", "move-7", "running", Some(0)).await?; // only if there is none
/// records.put("task", "move-7", "done", Some(version)).await?; // only if nobody has changed it
/// assert_eq!(records.get("task", "move-7").await?.unwrap().value, "done");
/// # Ok(())
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Records {
    client: Client,
}

impl Client {
    /// Returns a handle for the key-value records of this client's namespace.
    #[must_use]
    pub fn records(&self) -> Records {
        Records { client: self.clone() }
    }
}

impl Records {
    /// Returns a record, or `None` if it does not exist. The read is linearizable.
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn get(&self, kind: &str, key: &str) -> Result<Option<Record>, Error> {
        let namespace = self.namespace();
        let kind = kind.to_owned();
        let key = key.to_owned();
        let request = v1::GetRecordRequest { namespace, kind, key };
        let call = self.client.shared.to_any_node(Idempotency::ReadOnly);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { records_client(&target).get_record(request).await }
        });
        Ok(answer.await?.record.map(Record::from_wire))
    }

    /// Creates or replaces a record, and returns its new version.
    ///
    /// With `if_version`, this is a compare-and-swap: it succeeds only if the record has that version.
    /// `Some(0)` requires that the record does not exist.
    ///
    /// # Errors
    /// Returns [`Error::VersionMismatch`] if the record was modified concurrently, and [`Error::Invalid`] if
    /// the value, or all records together, would be too large.
    pub async fn put(
        &self,
        kind: &str,
        key: &str,
        value: impl Into<Bytes>,
        if_version: Option<u64>,
    ) -> Result<u64, Error> {
        let request = v1::PutRecordRequest {
            namespace: self.namespace(),
            kind: kind.to_owned(),
            key: key.to_owned(),
            value: value.into(),
            ..v1::PutRecordRequest::default()
        };
        let mut attempts_left = CHANGE_ATTEMPTS_MAX;
        loop {
            // Always name the version to replace, so that a delayed copy of the call cannot undo a later
            // change.
            let version = match if_version {
                Some(version) => version,
                None => self.get(kind, key).await?.map_or(0, |record| record.version),
            };
            let request_id = self.client.random_id().to_bytes();
            let request = v1::PutRecordRequest { if_version: Some(version), request_id, ..request.clone() };
            let call = self.client.shared.to_any_node(Idempotency::Idempotent);
            let answer = self.client.shared.call(call, |target, _| {
                let request = request.clone();
                async move { records_client(&target).put_record(request).await }
            });
            attempts_left -= 1;
            match answer.await {
                Err(Error::VersionMismatch { .. }) if if_version.is_none() && attempts_left > 0 => {}
                outcome => return outcome.map(|answer| answer.version),
            }
        }
    }

    /// Deletes a record, or does nothing if it does not exist. With `if_version`, it succeeds only if the
    /// record has that version.
    ///
    /// # Errors
    /// Returns [`Error::VersionMismatch`] if the record was modified concurrently.
    pub async fn delete(&self, kind: &str, key: &str, if_version: Option<u64>) -> Result<(), Error> {
        let mut attempts_left = CHANGE_ATTEMPTS_MAX;
        loop {
            let version = match if_version {
                Some(version) => version,
                None => match self.get(kind, key).await? {
                    Some(record) => record.version,
                    None => return Ok(()),
                },
            };
            let request = v1::DeleteRecordRequest {
                namespace: self.namespace(),
                kind: kind.to_owned(),
                key: key.to_owned(),
                if_version: Some(version),
            };
            let call = self.client.shared.to_any_node(Idempotency::Idempotent);
            let answer = self.client.shared.call(call, |target, _| {
                let request = request.clone();
                async move { records_client(&target).delete_record(request).await }
            });
            attempts_left -= 1;
            match answer.await {
                Err(Error::VersionMismatch { .. }) if if_version.is_none() && attempts_left > 0 => {}
                outcome => return outcome.map(drop),
            }
        }
    }

    /// Returns one page of the records of `kind` whose keys begin with `prefix`, sorted by key.
    ///
    /// An empty `kind` matches all kinds, and requires an empty `prefix`. `page_size` is at most 1,000.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the page token is invalid.
    pub async fn list_page(
        &self,
        kind: &str,
        prefix: &str,
        page_size: u32,
        page_token: Option<String>,
    ) -> Result<RecordPage, Error> {
        let request = v1::ListRecordsRequest {
            namespace: self.namespace(),
            kind: kind.to_owned(),
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.unwrap_or_default(),
            queue_uids: Vec::new(),
        };
        let v1::ListRecordsResponse { records, next_page_token, version, .. } =
            self.call_list(&request).await?;
        let next_page_token = Some(next_page_token).filter(|token| !token.is_empty());
        let records = records.into_iter().map(Record::from_wire).collect();
        Ok(RecordPage { records, next_page_token, version })
    }

    /// Checks whether a cache of the records of `kind`, and of the queues that they refer to, is still
    /// current.
    ///
    /// Returns the latest version of all records, and those of `queue_uids` whose queues have been deleted.
    /// The read is linearizable. Nodes that do not support feature level 10 report no queues.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if there are more than 16,384 queue uids.
    pub async fn check_copy(&self, kind: &str, queue_uids: &[u64]) -> Result<(u64, Vec<u64>), Error> {
        let request = v1::ListRecordsRequest {
            namespace: self.namespace(),
            kind: kind.to_owned(),
            // Only the version is needed, and this prefix usually matches no record.
            prefix: "/".to_owned(),
            page_size: 1,
            page_token: String::new(),
            queue_uids: queue_uids.to_vec(),
        };
        let response = self.call_list(&request).await?;
        Ok((response.version, response.missing_queue_uids))
    }

    async fn call_list(&self, request: &v1::ListRecordsRequest) -> Result<v1::ListRecordsResponse, Error> {
        let call = self.client.shared.to_any_node(Idempotency::ReadOnly);
        let answer = self.client.shared.call(call, |target, _| {
            let request = request.clone();
            async move { records_client(&target).list_records(request).await }
        });
        answer.await
    }

    /// Returns all records of `kind` whose keys begin with `prefix`, sorted by key. The arguments work as in
    /// [`Self::list_page`].
    ///
    /// # Errors
    /// Returns only the errors that any call can return, such as [`Error::Unavailable`] and
    /// [`Error::Denied`].
    pub async fn list(&self, kind: &str, prefix: &str) -> Result<Vec<Record>, Error> {
        let mut records = Vec::new();
        let mut token = None;
        loop {
            let page = self.list_page(kind, prefix, limits::PAGE_SIZE, token).await?;
            records.extend(page.records);
            token = page.next_page_token;
            if token.is_none() {
                return Ok(records);
            }
        }
    }

    /// Watches the records of `kind` whose keys begin with `prefix`. The stream yields the existing records,
    /// and then each change as it happens. The arguments work as in [`Self::list_page`].
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use std::collections::BTreeMap;
    /// use phalanx_client::RecordChange;
    ///
    /// client.records().put("task", "move-7", "running", None).await?;
    /// let mut copy = BTreeMap::new();
    /// let mut watch = client.records().watch("task", "");
    /// while let Some(change) = watch.next().await {
    ///     match change? {
    ///         RecordChange::Put(record) => drop(copy.insert(record.key, record.value)),
    ///         RecordChange::Deleted { key, .. } => drop(copy.remove(&key)),
    ///         RecordChange::Restarted => copy.clear(),
    ///         // The copy is complete. Without `break` it stays up to date.
    ///         RecordChange::CaughtUp { .. } => break,
    ///         _ => {}
    ///     }
    /// }
    /// assert_eq!(copy.len(), 1);
    /// # Ok(())
    /// # });
    /// ```
    #[must_use]
    pub fn watch(&self, kind: &str, prefix: &str) -> RecordWatch {
        self.watch_after(kind, prefix, 0)
    }

    /// Resumes a [`watch`](Self::watch): yields only the changes after `version`.
    #[must_use]
    pub fn watch_after(&self, kind: &str, prefix: &str, version: u64) -> RecordWatch {
        let request = v1::WatchRecordsRequest {
            namespace: self.namespace(),
            kind: kind.to_owned(),
            prefix: prefix.to_owned(),
            after_version: version,
        };
        RecordWatch::new(self.client.shared.clone(), request)
    }

    fn namespace(&self) -> String {
        self.client.namespace().to_owned()
    }
}

fn records_client(target: &Target) -> RecordsClient {
    RecordsClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}
