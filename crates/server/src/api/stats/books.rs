//! `Stats.GetBooks` and `Stats.ListBooks`. The *books* of a queue count its messages by the reason why they
//! ended (ADR 0085).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use phalanx_levels::Feature;
use phalanx_proto::books::OTHER_NAMESPACES_MAX;
use phalanx_proto::raft::v1::{CollectStatsRequest, CollectStatsResponse};
use phalanx_proto::v1;
use phalanx_state_machine::books::{DELETED_SUM_NAME, QueueBooks, UnroutedSourceRow};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId, TimestampMs};
use phalanx_state_machine::machine::BooksScope;
use phalanx_state_machine::parts::Part;
use tonic::{Response, Status};

use super::collect;
use super::namespaces::may_observe;
use crate::api::admin_call::{AdminCall, ExpectedQueue};
use crate::api::page::page_size;
use crate::api::queues::peek::queue_gone;
use crate::auth::authorize::{Action, Target};
use crate::replica::{CATALOG, Replica};
use crate::routing::catalog_reader::check_supported;
use crate::stats::books::{time_of_day_ms, to_proto};
use crate::stats::expected_discards::mark_expected;
use crate::status;

/// The most names in one request.
const NAMES_MAX: usize = 1_000;

/// Collects the best rows for a request, and never holds more than two pages of them.
struct BooksRanking<'a> {
    request: &'a v1::ListBooksRequest,
    wall_ms: TimestampMs,
    rows: Vec<v1::Books>,
    matching: u64,
    totals: v1::Books,
    other_namespaces: BTreeSet<String>,
}

pub(super) async fn get(call: &AdminCall<'_, v1::GetBooksRequest>) -> Result<Response<v1::Books>, Status> {
    check_supported(call.state, Feature::Books, "GetBooks")?;
    let whole = match get_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, 0).await?,
        answer => return answer,
    };
    let calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
    let reads: Vec<_> = calls.iter().map(get_one).collect();
    let parts = try_join_all(reads).await?.into_iter().map(Response::into_inner).collect();
    sums_of_parts(parts).pop().map(Response::new).ok_or_else(queue_gone)
}

pub(super) async fn list(
    call: &AdminCall<'_, v1::ListBooksRequest>,
) -> Result<v1::ListBooksResponse, Status> {
    check_supported(call.state, Feature::Books, "ListBooks")?;
    if call.request.names.len() > NAMES_MAX {
        return Err(status::invalid("names", format!("at most {NAMES_MAX} are allowed")));
    }
    if call.request.with_other_namespaces && call.request.discarded_within_ms == 0 {
        return Err(status::invalid("with_other_namespaces", "needs discarded_within_ms"));
    }
    let request = CollectStatsRequest {
        query: Some(v1::ListQueueStatsRequest { namespace: call.namespace.clone(), ..Default::default() }),
        books: Some(call.request.clone()),
        ..Default::default()
    };
    let collected = collect::collect(call, collect::all_shards(call.state)?, &request).await?;
    let mut ranking = BooksRanking::new(call, &call.request);
    let mut parts = Vec::new();
    for answer in collected.answers {
        let page = answer.books.unwrap_or_default();
        ranking.rows.extend(page.books);
        ranking.matching += page.matching;
        ranking.other_namespaces.extend(page.other_namespaces);
        ranking.totals.add_books(&page.totals.unwrap_or_default());
        parts.extend(answer.books_of_parts);
    }
    sums_of_parts(parts).into_iter().for_each(|sum| ranking.offer(sum));
    let missing_shards = collected.missing_shards.into_iter().collect();
    Ok(v1::ListBooksResponse { missing_shards, ..ranking.into_page() })
}

/// What this node contributes to a list: the books that the caller may see, in the shards that it leads.
pub(super) async fn of_led_shards<Q>(
    call: &AdminCall<'_, Q>,
    shards: &[RaftGroupId],
    request: &v1::ListBooksRequest,
) -> CollectStatsResponse {
    let names: BTreeSet<&str> = request.names.iter().map(String::as_str).collect();
    let uids = uids_of(call, &names);
    let mut ranking = BooksRanking::new(call, request);
    let mut answer = CollectStatsResponse::default();
    for replica in call.state.replicas() {
        if replica.id() == CATALOG || !shards.contains(&replica.id()) || !replica.is_leader() {
            continue;
        }
        answer.shards.push(replica.id());
        let mut take = |books: QueueBooks| {
            if books.accepted == 0 || !is_named(&books, &names) || !call.is_visible(&books.name) {
                return;
            }
            let is_sum = books.deleted_ms != 0 && books.name == DELETED_SUM_NAME;
            let is_part = is_sum || (books.is_part && !names.contains(books.name.as_str()));
            let mut books = to_proto(books, ranking.wall_ms);
            mark_expected(call.state.catalog(), &mut books);
            if is_part { answer.books_of_parts.push(books) } else { ranking.offer(books) }
        };
        for uid in &uids {
            if let Some(books) = call.state.stats.listed_books(&replica, *uid) {
                take(books);
            }
        }
        let namespace = call.namespace.as_str();
        let scope = match (names.is_empty(), request.discarded_within_ms) {
            (true, 0) => BooksScope::Namespace(namespace),
            (true, _) => BooksScope::WithUnreadIn(namespace),
            (false, _) => BooksScope::DeletedIn(namespace),
        };
        call.state.stats.walk_books(&replica, scope, take).await;
        if request.with_other_namespaces {
            let note = |books: QueueBooks| ranking.note_namespace(call, books);
            call.state.stats.walk_books(&replica, BooksScope::WithUnread, note).await;
        }
    }
    answer.books = Some(ranking.into_page());
    answer
}

async fn get_one(call: &AdminCall<'_, v1::GetBooksRequest>) -> Result<Response<v1::Books>, Status> {
    call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
        let mut books = read(&replica, entry.uid)?;
        mark_expected(call.state.catalog(), &mut books);
        let sources = replica.group.read(|machine| machine.unrouted_sources(entry.uid).to_vec());
        books.unrouted = sources.into_iter().filter_map(|source| visible_source(call, source)).collect();
        Ok(books)
    })
    .await
}

/// What the caller may see of a source. A routing key is a part of its message, so examples need `browse`.
fn visible_source(
    call: &AdminCall<'_, v1::GetBooksRequest>,
    UnroutedSourceRow { name, count, examples }: UnroutedSourceRow,
) -> Option<v1::UnroutedSource> {
    let ruled_name = if name.is_empty() { &call.request.name } else { &name };
    let target = Target::Queue { namespace: &call.namespace, name: ruled_name };
    let may_browse = call.state.authorizer.authorize(&call.caller.principal, Action::Browse, &target).is_ok();
    let examples = examples.into_iter().filter(|_| may_browse).map(|example| v1::UnroutedExample {
        routing_key: example.routing_key,
        sender: example.sender,
        sent_ms: example.sent_ms,
    });
    let is_visible = name.is_empty() || call.is_visible(&name);
    is_visible.then(|| v1::UnroutedSource { name, count, examples: examples.collect() })
}

fn read(replica: &Replica, uid: QueueUid) -> Result<v1::Books, Status> {
    let wall_ms = time_of_day_ms(replica);
    let books = replica.group.read(|machine| machine.books(uid, wall_ms));
    books.map(|books| to_proto(books, wall_ms)).ok_or_else(queue_gone)
}

/// The queues that have these names in this node's copy of the catalog, and their parts.
fn uids_of<Q>(call: &AdminCall<'_, Q>, names: &BTreeSet<&str>) -> BTreeSet<QueueUid> {
    let mut uids = BTreeSet::new();
    for name in names {
        call.state.catalog().group.read(|machine| {
            if let Some(entry) = machine.catalog_state().and_then(|all| all.lookup(&call.namespace, name)) {
                uids.insert(entry.uid);
                uids.extend(entry.parts().map(|(_, uid)| uid));
            }
        });
    }
    uids
}

fn is_named(books: &QueueBooks, names: &BTreeSet<&str>) -> bool {
    names.is_empty()
        || names.contains(books.name.as_str())
        || (books.is_part && Part::parse(&books.name).is_some_and(|part| names.contains(part.whole)))
}

/// The books of the partitioned queues that these parts belong to, and one row for all sums of deleted ones.
fn sums_of_parts(mut parts: Vec<v1::Books>) -> Vec<v1::Books> {
    keep_each_once(&mut parts);
    let mut sums: BTreeMap<QueueUid, v1::Books> = BTreeMap::new();
    for books in &parts {
        let (name, uid) = match Part::parse(&books.name) {
            Some(part) => (part.whole, books.uid.saturating_sub(part.number.into())),
            None => (DELETED_SUM_NAME, 0),
        };
        let empty = || v1::Books { name: name.to_owned(), uid, ..Default::default() };
        let sum = sums.entry(uid).or_insert_with(empty);
        sum.add_books(books);
        sum.deleted_ms = sum.deleted_ms.max(books.deleted_ms);
    }
    sums.into_values().collect()
}

/// Removes duplicate rows. A queue that has just moved may be reported by both shards.
fn keep_each_once(rows: &mut Vec<v1::Books>) {
    rows.sort_by_key(|books| books.uid);
    rows.dedup_by_key(|books| books.uid);
}

impl<'a> BooksRanking<'a> {
    fn new<Q>(call: &AdminCall<'_, Q>, request: &'a v1::ListBooksRequest) -> Self {
        let (now_ms, wall) = call.state.catalog().clock.now();
        Self {
            request,
            wall_ms: wall.wall_ms(now_ms),
            rows: Vec::new(),
            matching: 0,
            totals: v1::Books::default(),
            other_namespaces: BTreeSet::new(),
        }
    }

    fn is_wanted(&self, books: &v1::Books) -> bool {
        let within_ms = self.request.discarded_within_ms;
        within_ms == 0 || books.discards().any(|end| self.wall_ms.saturating_sub(end.last_ms) <= within_ms)
    }

    fn note_namespace<Q>(&mut self, call: &AdminCall<'_, Q>, mut books: QueueBooks) {
        let namespace = std::mem::take(&mut books.namespace);
        if namespace == call.namespace || self.other_namespaces.contains(&namespace) {
            return;
        }
        let books = to_proto(books, self.wall_ms);
        if self.is_wanted(&books)
            && may_observe(call.state, &call.caller, &namespace)
            && call.state.is_visible_to(&call.caller, &namespace, &books.name)
        {
            self.other_namespaces.insert(namespace);
        }
        if self.other_namespaces.len() > OTHER_NAMESPACES_MAX {
            self.other_namespaces.pop_last();
        }
    }

    fn offer(&mut self, books: v1::Books) {
        if self.is_wanted(&books) {
            self.totals.add_books(&books);
            self.matching += 1;
            self.rows.push(books);
        }
        if self.rows.len() >= 2 * page_size(self.request.limit) {
            self.keep_best();
        }
    }

    fn keep_best(&mut self) {
        keep_each_once(&mut self.rows);
        self.rows.sort_by(|one, other| {
            let by_name = || one.name.cmp(&other.name).then(other.uid.cmp(&one.uid));
            rank(one).cmp(&rank(other)).then_with(by_name)
        });
        self.rows.truncate(page_size(self.request.limit));
    }

    fn into_page(mut self) -> v1::ListBooksResponse {
        self.keep_best();
        v1::ListBooksResponse {
            books: self.rows,
            matching: self.matching,
            totals: Some(self.totals),
            missing_shards: Vec::new(),
            other_namespaces: self.other_namespaces.into_iter().take(OTHER_NAMESPACES_MAX).collect(),
        }
    }
}

fn rank(books: &v1::Books) -> Reverse<(u64, u64)> {
    Reverse((books.discards().map(|end| end.recent).sum(), books.discards().map(|end| end.count).sum()))
}
