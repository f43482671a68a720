//! `phalanx check queues`: warns of the queues and consumer groups of a namespace that are in trouble.

use std::time::Duration;

use phalanx_client::{Client, Error, QueueCondition, QueueStatsReader};
use phalanx_formats::escape::escape_line;
use phalanx_gateway::PART_MARK;
use phalanx_gateway::objects::{self, Object, Query, Section, Value};
use phalanx_host::PROTOCOLS;
use phalanx_operator::books::{DiscardSurvey, discards_of_last_day};
use phalanx_operator::health_report::{HealthReport, Rank, Subject, queues_in_trouble};
use phalanx_operator::messages::{dead_letter_queues, keep_troubled};
use phalanx_proto::queue_stats::QueueSelector;
use phalanx_proto::v1::ListQueueStatsRequest;

use super::check::Finding;
use super::check_background::{BackgroundReport, find_background_problems};
use super::check_discards::add_discards;
use super::verdict::CheckLevel;
use crate::args::CheckQueuesArgs;
use crate::object_kinds::{Kinds, Listing, title};
use crate::terminal::output::thousands;

/// Maximum number of problems that the output names. Further ones are only counted.
const NAMED_MAX: usize = 5;
/// Maximum number of objects of one kind that are checked.
const OBJECTS_MAX: usize = 100_000;
/// Number of queues for which statistics are estimated while a node is too old to list them.
const ESTIMATED_QUEUES_MAX: u64 = 500;
/// Sections whose objects can have problems, in addition to consumer groups and the kinds with `is_surveyed`.
const SECTIONS: [Section; 3] = [Section::Queues, Section::Topics, Section::Subscriptions];
/// How long the check of the cluster waits for gateways.
const GATEWAYS_WAIT: Duration = Duration::from_secs(2);

/// Finds what is in trouble, the worst first.
pub(super) async fn check_queues(client: &Client, args: &CheckQueuesArgs) -> Result<Finding, Error> {
    let query = args.names.query();
    let mut page = queues_in_trouble(&QueueStatsReader::default(), &client.admin(), &query).await?;
    let (dead, groups, others, noted) = if page.missing_shards.is_empty() {
        tokio::join!(
            dead_letter_queues(client, PROTOCOLS),
            list(client, &[Section::ConsumerGroups], false),
            list(client, &SECTIONS, true),
            list_noted(client),
        )
    } else {
        // The result is critical anyway, and gateways would wait for those shards longer than a monitoring
        // system does.
        Default::default()
    };
    for queue in page.queues.iter_mut().filter(|queue| !queue.is_dead_letter_target) {
        dead.mark(queue);
        if queue.is_dead_letter_target {
            page.totals.dead_letters += queue.waiting;
        }
    }
    let lag = total_lag(&groups).filter(|_| page.missing_shards.is_empty());
    let mut objects = [groups.objects, others.objects].concat();
    let request = ListQueueStatsRequest { name: query.name, pattern: query.pattern, ..Default::default() };
    let selector = QueueSelector::new(&request).map_err(|(_, message)| Error::Invalid { message })?;
    objects.retain(|object| selector.selects_name(&object.id.name));
    let background = if page.missing_shards.is_empty() {
        find_background_problems(&client.admin(), &selector).await
    } else {
        BackgroundReport::default()
    };
    for queue in page.queues.iter_mut().filter(|queue| background.awaiting.contains_key(&queue.name)) {
        if queue.condition == QueueCondition::NoConsumer {
            queue.condition = QueueCondition::Well;
        }
    }
    keep_troubled(&mut page);
    let mut report = HealthReport::default();
    report.add_queues(client.namespace(), &page);
    report.add_objects(objects);
    report.gaps = [groups.gaps, others.gaps].concat();
    if page.is_estimate && page.totals.queues > ESTIMATED_QUEUES_MAX {
        report.gaps.push(format!("nodes of an older version show only {ESTIMATED_QUEUES_MAX} queues"));
    }
    let report = report.ranked();
    let discards = read_discards(client, &selector).await;
    let discarded: u64 = discards.rows.iter().map(|(_, books)| books.discarded).sum();

    let in_trouble = (report.problems.len() + background.problems.len()) as u64 + report.omitted;
    let mut metrics = vec![
        ("in_trouble", in_trouble),
        ("queues", page.totals.queues),
        ("waiting", page.totals.waiting),
        ("parked", page.totals.parked),
        ("dead_letters", page.totals.dead_letters),
    ];
    metrics.extend(lag.map(|lag| ("lag", lag)));
    metrics.extend((discarded > 0).then_some(("discarded", discarded)));
    let mut finding = Finding::new("no queue is in trouble".to_owned(), metrics);
    for shard in &page.missing_shards {
        finding.add(CheckLevel::Critical, format!("no answer for the queues of shard {shard}"));
    }
    add_warnings(&mut finding, &report, background, in_trouble);
    add_discards(&mut finding, &discards, &args.expected_discards);
    let mut chosen = noted.objects.iter().filter(|object| selector.selects_name(&object.id.name));
    if let Some(note) = chosen.find_map(note_of) {
        finding.note(for_monitors(&note));
    }
    if args.names.name.is_some() || args.names.pattern.is_some() {
        finding.note("only the chosen names were checked".to_owned());
    }
    Ok(finding)
}

fn add_warnings(finding: &mut Finding, report: &HealthReport, background: BackgroundReport, in_trouble: u64) {
    // Failing background work ranks as stalled.
    let worse_count = report.problems.partition_point(|one| one.rank >= Rank::Stalled);
    let mut texts = report.problems.iter().map(|one| text(&one.subject));
    let mut warnings: Vec<_> = texts.by_ref().take(worse_count).collect();
    warnings.extend(background.problems.into_iter().chain(texts));
    warnings.truncate(NAMED_MAX);
    if let more @ 1.. = in_trouble - warnings.len() as u64 {
        warnings.push(format!("{} more in trouble", thousands(more)));
    }
    warnings.extend(report.gaps.first().map(|gap| format!("not all could be checked: {gap}")));
    for warning in warnings {
        finding.add(CheckLevel::Warning, for_monitors(&warning));
    }
    if let Some((source, target)) = background.awaiting.first_key_value() {
        finding
            .note(for_monitors(&format!("queue {source} keeps messages for {target}, which does not exist")));
    }
    // A healthy namespace with very many topics must not warn.
    if let Some(gap) = background.gap {
        finding
            .note(for_monitors(&format!("not all bindings, forwarding and schedules were checked: {gap}")));
    }
}

/// Escapes text for plugin output, in which `|` would start the performance data.
fn for_monitors(text: &str) -> String {
    escape_line(text).replace('|', "\\x7c")
}

/// Adds a note about the first object, in any namespace, whose deliveries fail. It does not change the
/// status, because scripts wait for that status between node restarts.
pub(super) async fn note_stalled_objects(client: &Client, finding: &mut Finding) {
    let kinds = Kinds::matching(|kind| SECTIONS.contains(&kind.section) || kind.is_surveyed);
    let query = Query::new("").with_only_trouble(true);
    let Ok(mut listing) = tokio::time::timeout(GATEWAYS_WAIT, kinds.list(client, &query, OBJECTS_MAX)).await
    else {
        return;
    };
    listing
        .objects
        .retain(|object| object.trouble.as_ref().is_some_and(|one| one.harm == objects::Severity::Stalled));
    if let Some(Object { id, trouble: Some(trouble), .. }) = listing.objects.first() {
        let count = listing.objects.len();
        let note = format!("stalled objects: {count}; in {}, {} {}", id.namespace, title(id), trouble.text);
        finding.note(for_monitors(&note));
    }
}

async fn read_discards(client: &Client, selector: &QueueSelector<'_>) -> DiscardSurvey {
    let page = discards_of_last_day(&client.admin()).await;
    let mut discards = DiscardSurvey::default();
    discards.add(client.namespace(), page);
    // Users specify a topic, not its partitions.
    discards.rows.retain(|(_, books)| {
        let whole = books.name.rsplit_once(PART_MARK).map(|(whole, _)| whole);
        selector.selects_name(&books.name) || whole.is_some_and(|whole| selector.selects_name(whole))
    });
    discards
}

async fn list(client: &Client, sections: &[Section], only_trouble: bool) -> Listing {
    let query = Query::new("").with_namespace(client.namespace()).with_only_trouble(only_trouble);
    let mut listing =
        Kinds::matching(|kind| sections.contains(&kind.section) || (only_trouble && kind.is_surveyed))
            .list(client, &query, OBJECTS_MAX)
            .await;
    listing.gaps.extend(listing.has_more.then(|| format!("a kind has more than {OBJECTS_MAX} objects")));
    listing
}

/// Lists the objects that hold only settings, which may have a note.
async fn list_noted(client: &Client) -> Listing {
    let query = Query::new("").with_namespace(client.namespace());
    Kinds::matching(|kind| kind.is_surveyed && kind.section == Section::Other)
        .list(client, &query, OBJECTS_MAX)
        .await
}

/// What an operator should know of an object, although no message is at stake.
fn note_of(object: &Object) -> Option<String> {
    let Some(Value::Text(note)) = object.field("note") else { return None };
    Some(format!("{} {note}", title(&object.id)))
}

/// The total lag of all groups; `None` unless the lag of each is known.
fn total_lag(groups: &Listing) -> Option<u64> {
    let lag = |group: &Object| match group.field("lag") {
        Some(Value::Count(lag)) => Some(*lag),
        Some(Value::Unknown) => None,
        _ => Some(0),
    };
    let is_complete = groups.refusal.is_none() && groups.gaps.is_empty();
    groups.objects.iter().map(lag).sum::<Option<u64>>().filter(|_| is_complete)
}

fn text(subject: &Subject) -> String {
    match subject {
        Subject::Queue(queue) => format!("queue {}: {}", queue.name, queue.condition),
        Subject::Object(object) => {
            format!("{} {}", title(&object.id), object.trouble.as_ref().map_or("", |trouble| &trouble.text))
        }
    }
}
