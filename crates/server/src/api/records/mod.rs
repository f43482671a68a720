//! `phalanx.v1.Records`: small values that programs share through the catalog.

mod watch;

use std::sync::Arc;

use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::v1;
use phalanx_proto::v1::records_server::Records;
use phalanx_state_machine::catalog::records::{RecordRow, RecordSelection, check_name, check_value};
use phalanx_state_machine::command::{CommandKind, DeleteRecord, PutRecord};
use phalanx_state_machine::reply::Reply;
use prost::Message as _;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

use crate::api::admin_call::{AdminApi, AdminCall, RequestTarget, submit, wait_founded};
use crate::auth::access::GATEWAY_PREFIX;
use crate::auth::authorize::{self, Action, Rule, Target, TargetKind};
use crate::auth::caller::Listener;
use crate::convert;
use crate::net::forward::CallKind;
use crate::net::frames::FrameStream;
use crate::replica::Replica;
use crate::status;

/// Records of a page when the request names no number.
const PAGE_SIZE_DEFAULT: u32 = 100;
/// Most records of a page.
const PAGE_SIZE_MAX: u32 = 1_000;
/// A page ends with the record that brings it to this size, bytes. Any client accepts a response of 4 MiB.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Most queues that one call of `ListRecords` asks about.
const QUEUE_UIDS_MAX: usize = 16_384;
/// Separates kind and key in a page token. Neither of them has control characters.
const TOKEN_SEPARATOR: char = '\n';
/// Most calls of `WatchRecords` at a time that clients make to a node.
const WATCHES_MAX: usize = 1_000;
/// Begins the kinds that only gateways and administrators of the cluster may read.
const SECRET_PREFIX: &str = "~gateway.secret.";
const WATCH_SECRETS: Rule =
    Rule { action: Action::Browse, target: TargetKind::Queue, ..authorize::WATCH_RECORDS };

/// The service, mounted on one listener.
#[derive(Clone)]
pub struct RecordsApi {
    admin: AdminApi,
    listener: Listener,
    /// A permit for each watch.
    watches: Arc<Semaphore>,
}

impl RecordsApi {
    /// The service for calls that arrive on `listener`.
    #[must_use]
    pub fn new(admin: AdminApi, listener: Listener) -> Self {
        let watches_max = match listener {
            Listener::Client => WATCHES_MAX,
            // The node that forwards a call has counted it.
            Listener::Peer => Semaphore::MAX_PERMITS,
        };
        Self { admin, listener, watches: Arc::new(Semaphore::new(watches_max)) }
    }
}

/// Runs a command on the catalog. `answer` gets the version of its change.
async fn change<Q, A>(
    call: &AdminCall<'_, Q>,
    command: CommandKind,
    answer: fn(u64) -> A,
) -> Result<Response<A>, Status>
where
    Q: UnaryMessage,
    A: UnaryMessage,
{
    call.at_catalog(CallKind::Write, async |replica| {
        wait_founded(&replica, call.deadline).await?;
        match submit(&replica, call.deadline, command.clone()).await? {
            Reply::RecordVersion { version } => Ok(answer(version)),
            other => Err(status::unexpected_reply(other)),
        }
    })
    .await
}

#[tonic::async_trait]
impl Records for RecordsApi {
    async fn get_record(
        &self,
        request: Request<v1::GetRecordRequest>,
    ) -> Result<Response<v1::GetRecordResponse>, Status> {
        let call = self
            .admin
            .admit(request, &authorize::GET_RECORD, |request| RequestTarget::Namespace(&request.namespace))?;
        let v1::GetRecordRequest { kind, key, .. } = &call.request;
        admit_reader(&call, &authorize::GET_RECORD, kind)?;
        call.read_catalog(|replica| {
            let record = replica.group.read(|machine| {
                let (version, row) = machine.catalog_state()?.record(&call.namespace, kind, key)?;
                Some(record_to_proto(version, row))
            });
            Ok(v1::GetRecordResponse { record })
        })
        .await
    }

    async fn put_record(
        &self,
        request: Request<v1::PutRecordRequest>,
    ) -> Result<Response<v1::PutRecordResponse>, Status> {
        let rule = &authorize::PUT_RECORD;
        let call = self.admin.admit(request, rule, |request| RequestTarget::Namespace(&request.namespace))?;
        let v1::PutRecordRequest { kind, key, value, if_version, request_id, .. } = &call.request;
        admit_kind(&call, rule, kind)?;
        check_name(kind, key)
            .and_then(|()| check_value(value))
            .map_err(|why| status::invalid("record", why))?;
        call.state.access.audit.record_key_change(&call.caller, rule, &call.namespace, (kind, key));
        let command = CommandKind::PutRecord(PutRecord {
            namespace: call.namespace.clone(),
            kind: kind.clone(),
            key: key.clone(),
            value: value.clone(),
            if_version: *if_version,
            request: convert::optional_id("request_id", request_id)?,
        });
        change(&call, command, |version| v1::PutRecordResponse { version }).await
    }

    async fn delete_record(
        &self,
        request: Request<v1::DeleteRecordRequest>,
    ) -> Result<Response<v1::DeleteRecordResponse>, Status> {
        let rule = &authorize::DELETE_RECORD;
        let call = self.admin.admit(request, rule, |request| RequestTarget::Namespace(&request.namespace))?;
        let v1::DeleteRecordRequest { kind, key, if_version, .. } = &call.request;
        admit_kind(&call, rule, kind)?;
        check_name(kind, key).map_err(|why| status::invalid("record", why))?;
        call.state.access.audit.record_key_change(&call.caller, rule, &call.namespace, (kind, key));
        let command = CommandKind::DeleteRecord(DeleteRecord {
            namespace: call.namespace.clone(),
            kind: kind.clone(),
            key: key.clone(),
            if_version: *if_version,
        });
        change(&call, command, |version| v1::DeleteRecordResponse { version }).await
    }

    async fn list_records(
        &self,
        request: Request<v1::ListRecordsRequest>,
    ) -> Result<Response<v1::ListRecordsResponse>, Status> {
        let call = self.admin.admit(request, &authorize::LIST_RECORDS, |request| {
            RequestTarget::Namespace(&request.namespace)
        })?;
        let v1::ListRecordsRequest { kind, prefix, page_token, page_size, queue_uids, .. } = &call.request;
        admit_reader(&call, &authorize::LIST_RECORDS, kind)?;
        let selection = selection(&call.namespace, kind, prefix)?;
        let after = match page_token.split_once(TOKEN_SEPARATOR) {
            Some((kind, key)) => Some((kind.to_owned(), key.to_owned())),
            None if page_token.is_empty() => None,
            None => return Err(status::invalid("page_token", "is not from an earlier page")),
        };
        if queue_uids.len() > QUEUE_UIDS_MAX {
            return Err(status::invalid("queue_uids", format!("at most {QUEUE_UIDS_MAX}")));
        }
        call.read_catalog(|replica| {
            Ok(read_page(&replica, &selection, after.clone(), *page_size, queue_uids))
        })
        .await
    }

    type WatchRecordsStream = FrameStream<v1::WatchRecordsResponse>;

    async fn watch_records(
        &self,
        request: Request<v1::WatchRecordsRequest>,
    ) -> Result<Response<Self::WatchRecordsStream>, Status> {
        let rule = &authorize::WATCH_RECORDS;
        let call = self.admin.admit(request, rule, |request| RequestTarget::Namespace(&request.namespace))?;
        admit_reader(&call, rule, &call.request.kind)?;
        let selection = selection(&call.namespace, &call.request.kind, &call.request.prefix)?;
        let permit = Arc::clone(&self.watches).try_acquire_owned();
        let permit = permit.map_err(|_| {
            let why = format!("this node has reached its limit of {WATCHES_MAX} record watches");
            status::overloaded(why, status::RETRY_FULL)
        })?;
        let frames = watch::open(call.state, &call.caller, call.request.clone(), (selection, permit)).await?;
        let kind = &call.request.kind;
        let (rule, target) = match kind.starts_with(SECRET_PREFIX) {
            true => (&WATCH_SECRETS, Target::Queue { namespace: &call.namespace, name: kind }),
            false => (rule, Target::Namespace(&call.namespace)),
        };
        let frames = call.state.while_allowed((&call.caller, rule), &target, frames);
        Ok(Response::new(match self.listener {
            Listener::Client => call.state.call_metrics.count_stream(frames, |_, _| {}),
            Listener::Peer => frames,
        }))
    }
}

/// Authorizes access to a kind of record. Gateways act on behalf of the users that their records name, so
/// those records are protected like the gateways' queues.
fn admit_kind<Q>(call: &AdminCall<'_, Q>, rule: &Rule, kind: &str) -> Result<(), Status> {
    if !kind.starts_with(GATEWAY_PREFIX) {
        return Ok(());
    }
    let target = Target::Queue { namespace: &call.namespace, name: kind };
    call.state.admit(&call.caller, &Rule { target: TargetKind::Queue, ..*rule }, &target)
}

fn admit_reader<Q>(call: &AdminCall<'_, Q>, rule: &Rule, kind: &str) -> Result<(), Status> {
    if !kind.starts_with(SECRET_PREFIX) {
        return Ok(());
    }
    admit_kind(call, &Rule { action: Action::Browse, ..*rule }, kind)
}

/// A secret record is shown only to a caller who names its kind, and has been checked for it.
fn is_shown(selection: &RecordSelection, row: &RecordRow) -> bool {
    row.kind == selection.kind || !row.kind.starts_with(SECRET_PREFIX)
}

fn selection(namespace: &str, kind: &str, prefix: &str) -> Result<RecordSelection, Status> {
    if kind.is_empty() && !prefix.is_empty() {
        return Err(status::invalid("prefix", "needs a kind, whose keys it is for"));
    }
    Ok(RecordSelection { namespace: namespace.to_owned(), kind: kind.to_owned(), prefix: prefix.to_owned() })
}

/// The records after the kind and key `after`, as many as fit a page.
fn read_page(
    replica: &Replica,
    selection: &RecordSelection,
    after: Option<(String, String)>,
    size: u32,
    queue_uids: &[u64],
) -> v1::ListRecordsResponse {
    let size = if size == 0 { PAGE_SIZE_DEFAULT } else { size.min(PAGE_SIZE_MAX) };
    replica.group.read(|machine| {
        let mut page = v1::ListRecordsResponse::default();
        let Some(catalog) = machine.catalog_state() else { return page };
        page.version = catalog.record_version();
        let is_missing = |uid: &u64| {
            catalog.queue(*uid).is_none_or(|row| row.is_deleted() || row.namespace != selection.namespace)
        };
        page.missing_queue_uids = queue_uids.iter().copied().filter(is_missing).collect();
        let mut bytes = 0;
        for (version, row) in
            catalog.list_records(selection, after).filter(|(_, row)| is_shown(selection, row))
        {
            if page.records.len() >= size as usize || bytes >= PAGE_BYTES_MAX {
                let last =
                    page.records.last().map(|last| format!("{}{TOKEN_SEPARATOR}{}", last.kind, last.key));
                page.next_page_token = last.unwrap_or_default();
                break;
            }
            let record = record_to_proto(version, row);
            bytes += record.encoded_len();
            page.records.push(record);
        }
        page
    })
}

fn record_to_proto(version: u64, row: &RecordRow) -> v1::Record {
    v1::Record { kind: row.kind.clone(), key: row.key.clone(), value: row.value.clone(), version }
}
