//! Metrics of objects, under the names that their clients gave them.
//!
//! Listing objects calls other nodes, for which a scrape must not wait. So a scrape shows the last
//! collection and asks for the next, and a node that nobody scrapes collects nothing.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use phalanx_objects::{Kind, Object, ObjectId, PAGE_OBJECTS_MAX, Page, Query, Section, Severity, Value};
use tokio::time::{Instant, sleep, timeout};

use super::{ObjectServer, ObjectSource};
use crate::metrics::{IntGaugeVec, Metrics};
use crate::{Caller, Callers};

/// Shortest time between two collections.
const PAUSE_MIN: Duration = Duration::from_secs(5);
/// The pause after a slow collection, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 10;
/// Time to list one kind.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
/// A collection that nobody has scraped is dropped after this time, so that it does not pass for new.
const KEEP_UNREAD: Duration = Duration::from_secs(300);
/// Consumer groups that have series whatever the configuration says: no native metric shows their lag.
const NAMED_GROUPS_MIN: usize = 1000;
/// Objects in trouble that are counted of one kind.
const TROUBLED_MAX: usize = 1000;

/// The key of a field, with the name and the help of its metric.
const FIELD_METRICS: [(&str, &str, &str); 6] = [
    ("lag", "phalanx_object_lag", "Records that a consumer group has yet to commit."),
    ("members", "phalanx_object_members", "Members of a consumer group."),
    ("waiting", "phalanx_object_waiting", "Messages that wait for a consumer."),
    ("held", "phalanx_object_held", "Messages that consumers have not settled."),
    ("records", "phalanx_object_records", "Records that a topic keeps."),
    ("partitions", "phalanx_object_partitions", "Partitions of a topic."),
];

/// One collection. Each has new gauges, so that deleted objects take no memory.
struct Collection<'a> {
    caller: &'a Caller,
    named_max: usize,
    page: Metrics,
    fields: [(&'static str, IntGaugeVec); 6],
    trouble: IntGaugeVec,
    troubled: IntGaugeVec,
    readable: IntGaugeVec,
    truncated: IntGaugeVec,
}

impl ObjectServer {
    /// Adds objects to `metrics` until the future is dropped. `named_max` of each kind get series of their
    /// own.
    pub fn collect(self, callers: &Callers, metrics: Metrics, named_max: usize) -> BoxFuture<'static, ()> {
        let caller = callers.own_caller();
        Box::pin(async move {
            loop {
                if timeout(KEEP_UNREAD, metrics.scraped()).await.is_err() {
                    metrics.set_collected(String::new());
                    metrics.scraped().await;
                }
                let began = Instant::now();
                let collection = Collection::new(&caller, named_max);
                let mut lists = Vec::new();
                for (protocol, source) in self.sources.iter() {
                    for kind in protocol.kinds {
                        lists.push(collection.add_kind(protocol.name, kind, &**source));
                    }
                }
                join_all(lists).await;
                metrics.set_collected(collection.page.text());
                drop(collection);
                sleep(PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR)).await;
            }
        })
    }
}

impl<'a> Collection<'a> {
    fn new(caller: &'a Caller, named_max: usize) -> Self {
        let page = Metrics::default();
        let of_kind = ["protocol", "kind"];
        let of_object = ["protocol", "kind", "namespace", "name"];
        Self {
            caller,
            named_max,
            fields: FIELD_METRICS.map(|(key, name, help)| (key, page.gauges(name, help, &of_object))),
            trouble: page.gauges(
                "phalanx_object_trouble",
                "1 for an object that needs attention.",
                &["protocol", "kind", "namespace", "name", "harm"],
            ),
            troubled: page.gauges(
                "phalanx_objects_in_trouble",
                "Objects that need attention.",
                &["protocol", "kind", "harm"],
            ),
            readable: page.gauges(
                "phalanx_objects_readable",
                "0 if the kind could not be listed in full.",
                &of_kind,
            ),
            truncated: page.gauges(
                "phalanx_objects_truncated",
                "1 if only the first objects have series.",
                &of_kind,
            ),
            page,
        }
    }

    async fn add_kind(&self, protocol: &str, kind: &Kind, source: &dyn ObjectSource) {
        let named_max = match kind.section {
            Section::ConsumerGroups => self.named_max.max(NAMED_GROUPS_MIN),
            Section::Queues | Section::Topics | Section::Subscriptions => self.named_max,
            Section::Routing | Section::Connections | Section::Sessions | Section::Other => return,
        };
        let lists = async {
            let troubled =
                self.list(source, Query::new(kind.name).with_only_trouble(true), TROUBLED_MAX).await?;
            Some((troubled, self.list(source, Query::new(kind.name), named_max).await?))
        };
        let labels = [protocol, kind.name];
        let Ok(Some((troubled, named))) = timeout(LIST_TIMEOUT, lists).await else {
            return self.readable.with_label_values(&labels).set(0);
        };
        self.readable
            .with_label_values(&labels)
            .set((troubled.gaps.is_empty() && named.gaps.is_empty()).into());
        self.truncated.with_label_values(&labels).set(named.next.is_some().into());
        for harm in [Severity::Idle, Severity::Stalled, Severity::GrowingLag] {
            let troubles = troubled.objects.iter().filter_map(|object| object.trouble.as_ref());
            let count = troubles.filter(|trouble| trouble.harm == harm).count();
            self.troubled.with_label_values(&[protocol, kind.name, harm.name()]).set(count as i64);
        }
        // One in trouble has series even if its name comes too late.
        named
            .objects
            .iter()
            .chain(troubled.objects.iter().take(named_max))
            .for_each(|object| self.add(object));
    }

    async fn list(&self, source: &dyn ObjectSource, mut query: Query, count_max: usize) -> Option<Page> {
        let mut all = Page::default();
        while all.objects.len() < count_max {
            query.limit = PAGE_OBJECTS_MAX.min(count_max - all.objects.len());
            let page = source.list(self.caller, &query).await.ok()?;
            all.objects.extend(page.objects);
            all.gaps.extend(page.gaps);
            all.next = page.next;
            if all.next.is_none() || all.next == query.after {
                break;
            }
            query.after.clone_from(&all.next);
        }
        Some(all)
    }

    fn add(&self, object: &Object) {
        let ObjectId { protocol, kind, namespace, name, .. } = &object.id;
        for (key, gauges) in &self.fields {
            // What is unknown has no sample.
            if let Some(Value::Count(count)) = object.field(key) {
                let count = i64::try_from(*count).unwrap_or(i64::MAX);
                gauges.with_label_values(&[protocol.as_str(), kind, namespace, name]).set(count);
            }
        }
        if let Some(trouble) = &object.trouble {
            self.trouble
                .with_label_values(&[protocol.as_str(), kind, namespace, name, trouble.harm.name()])
                .set(1);
        }
    }
}
