//! The part of `phalanx check queues` that finds failing bindings, forwarding and schedules.
//!
//! A full target is not reported here, because it is reported as a queue in trouble.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{self, StreamExt as _};
use phalanx_client::{
    Admin, Error, Extended, Overflow, QueueCondition, QueueFilter, QueueStatsQuery, Subscription, Trait,
};
use phalanx_gateway::PART_MARK;
use phalanx_proto::queue_stats::QueueSelector;

const CONCURRENT_READS_MAX: usize = 16;
const PAGE_ROWS: u32 = 1_000;
/// Time limit of the search. Each topic costs two reads, and monitoring systems commonly time out after 10 s.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct BackgroundReport {
    /// What fails and why, as clauses.
    pub(super) problems: Vec<String>,
    /// The queues that keep their newest messages for a target that nobody has wanted yet, with that target.
    pub(super) awaiting: BTreeMap<String, String>,
    /// Why the search has ended early.
    pub(super) gap: Option<String>,
}

struct BackgroundSearch<'a> {
    admin: &'a Admin,
    is_chosen: &'a (dyn Fn(&str) -> bool + Sync),
    /// Whether each target of forwarding is missing.
    targets: BTreeMap<String, bool>,
    report: BackgroundReport,
}

pub(super) async fn find_background_problems(
    admin: &Admin,
    selector: &QueueSelector<'_>,
) -> BackgroundReport {
    let is_chosen = |name: &str| selector.selects_name(name);
    let mut search = BackgroundSearch {
        admin,
        is_chosen: &is_chosen,
        targets: BTreeMap::new(),
        report: BackgroundReport::default(),
    };
    let gap = match tokio::time::timeout(SEARCH_TIMEOUT, Box::pin(search.check_all())).await {
        Ok(outcome) => outcome.err().map(|error| error.to_string()),
        Err(_) => Some(format!("that takes more than {} s", SEARCH_TIMEOUT.as_secs())),
    };
    BackgroundReport { gap, ..search.report }
}

impl BackgroundSearch<'_> {
    async fn check_all(&mut self) -> Result<(), Error> {
        let admin = self.admin;
        for queue in or_empty(admin.extended().list_queues().await)? {
            if !queue.extra.forward_paused {
                self.check_forwarding(&queue.name, queue.extra.forward_to.as_deref()).await?;
            }
        }
        for one in or_empty(admin.list_standalone_subscriptions(None).await)? {
            self.check_subscription(&one.subscription).await?;
        }
        self.check_schedules().await?;
        self.check_topics().await
    }

    async fn check_topics(&mut self) -> Result<(), Error> {
        let admin = self.admin;
        let mut topics = or_empty(admin.list_topics().await)?;
        // Check partitions last: they are numerous and rarely have bindings, and must not use up the time.
        topics.sort_by_key(|topic| topic.name.contains(PART_MARK));
        let reads = stream::iter(topics).map(|topic| async move {
            tokio::join!(admin.list_bindings(&topic.name), admin.extended().list_subscriptions(&topic.name))
        });
        let mut reads = reads.buffered(CONCURRENT_READS_MAX);
        while let Some((bindings, subscriptions)) = reads.next().await {
            for binding in or_empty(bindings)? {
                let name = format!("{}/{}", binding.topic, binding.name);
                if binding.state == "target-deleted" && (self.is_chosen)(&name) {
                    self.report
                        .problems
                        .push(format!("binding {name}: its target {} was deleted", binding.target));
                }
            }
            for subscription in or_empty(subscriptions)? {
                self.check_subscription(&subscription).await?;
            }
        }
        Ok(())
    }

    async fn check_subscription(&mut self, one: &Extended<Subscription>) -> Result<(), Error> {
        let target = one.extra.forward_to.as_deref().filter(|_| !one.extra.forward_paused);
        self.check_forwarding(&one.queue, target).await
    }

    async fn check_forwarding(&mut self, source: &str, target: Option<&str>) -> Result<(), Error> {
        let Some(target) = target.filter(|_| (self.is_chosen)(source)) else { return Ok(()) };
        let is_missing = match self.targets.get(target).copied() {
            Some(is_missing) => is_missing,
            None => match self.admin.kind_of(target).await {
                Ok(_) | Err(Error::Denied { .. }) => false,
                Err(error) if error.is_queue_missing() => true,
                Err(error) => return Err(error),
            },
        };
        self.targets.insert(target.to_owned(), is_missing);
        if is_missing && !self.may_await(source, target).await? {
            self.report.problems.push(format!("queue {source} forwards to {target}, which does not exist"));
        }
        Ok(())
    }

    /// Whether the source's target need not exist yet: no message waits for it, or none is promised to it.
    async fn may_await(&mut self, source: &str, target: &str) -> Result<bool, Error> {
        let info = match self.admin.extended().queue_info(source).await {
            Ok(info) if info.declaration().traits.has(Trait::AwaitsTarget) => info,
            Ok(_) | Err(Error::Denied { .. }) => return Ok(false),
            Err(error) if error.is_queue_missing() => return Ok(false),
            Err(error) => return Err(error),
        };
        let drops_oldest = info.queue.settings.overflow == Overflow::DropOldest;
        if drops_oldest && info.ready > 0 {
            self.report.awaiting.insert(source.to_owned(), target.to_owned());
        }
        Ok(drops_oldest || info.ready == 0)
    }

    async fn check_schedules(&mut self) -> Result<(), Error> {
        let mut query = QueueStatsQuery::default();
        query.filter = QueueFilter::Scheduled;
        query.limit = PAGE_ROWS;
        loop {
            let queues = or_empty(self.admin.queue_stats(&query).await.map(|page| page.queues))?;
            for queue in &queues {
                if !(self.is_chosen)(&queue.name) {
                    continue;
                }
                for one in or_empty(self.admin.schedules(&queue.name).await)? {
                    // The count never decreases, so on its own it would warn permanently.
                    let still_fails = queue.condition == QueueCondition::NearlyFull || one.last.is_none();
                    if one.skipped_total > 0 && still_fails && !one.paused {
                        self.report.problems.push(format!(
                            "schedule {} of {} has skipped firings: {}",
                            one.schedule.name, queue.name, one.skipped_total
                        ));
                    }
                }
            }
            if queues.len() < PAGE_ROWS as usize {
                return Ok(());
            }
            query.offset += PAGE_ROWS;
        }
    }
}

/// Leaves out what was just deleted, what the caller may not see, and what an older node cannot list.
fn or_empty<T>(listed: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    listed.or_else(|error| {
        let is_refused = matches!(error, Error::Denied { .. } | Error::Invalid { .. });
        if is_refused || error.is_queue_missing() || error.is_unsupported() {
            Ok(Vec::new())
        } else {
            Err(error)
        }
    })
}
