//! Collects the problems in all namespaces that the viewer may see.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use phalanx_client::{Error, QueueStatsPage};
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{Kind, PAGE_OBJECTS_MAX, Query, Section};
use phalanx_operator::books::{DiscardSurvey, discards_and_namespaces, discards_of_last_day};
use phalanx_operator::health_report::{HealthReport, queues_in_trouble};

use crate::html::object_table::gap_texts;
use crate::html::text::{counted, thousands};
use crate::objects;
use crate::web::error::PageError;
use crate::web::request::{PageRequest, part};

/// Namespaces that are read at once.
const PARALLEL: usize = 8;

pub struct ClusterSurvey {
    pub survey: HealthReport,
    pub discards: DiscardSurvey,
    /// The queues in trouble, and the totals. `None`: they could not be read in time.
    pub namespaces: BTreeMap<String, Option<QueueStatsPage>>,
    /// A node that is silent may be the only one that runs some gateway.
    has_silent_nodes: bool,
}

impl ClusterSurvey {
    /// All tabs of a viewer share one read.
    pub async fn read(request: &PageRequest) -> Arc<Self> {
        request.viewer.survey.get(request.namespace(), Box::pin(Self::read_anew(request))).await
    }

    /// Whether nothing can be wrong other than the listed problems.
    pub fn is_whole(&self) -> bool {
        /// Queues that have numbers while a node is too old to list them.
        const ESTIMATED_QUEUES_MAX: u64 = 500;
        let is_cut = |page: &QueueStatsPage| page.is_estimate && page.totals.queues >= ESTIMATED_QUEUES_MAX;
        let mut pages = self.namespaces.values().flatten();
        !self.has_silent_nodes
            && !self.discards.is_partial
            && self.survey.gaps.is_empty()
            && pages.all(|page| page.missing_shards.is_empty() && !is_cut(page))
    }

    async fn read_anew(request: &PageRequest) -> Arc<Self> {
        let query = Query::new("").with_only_trouble(true).with_limit(PAGE_OBJECTS_MAX);
        let can_be_troubled = |_: &Protocol, kind: &Kind| {
            use Section::{ConsumerGroups, Queues, Subscriptions, Topics};
            matches!(kind.section, Queues | Topics | Subscriptions | ConsumerGroups) || kind.is_surveyed
        };
        let mut namespaces = BTreeMap::from([(request.namespace().to_owned(), None)]);
        let mut discards = DiscardSurvey::default();
        let (discards_read, served, queues, listings) = tokio::join!(
            part(read_discards(request, &mut discards)),
            objects::served(request),
            part(read_queues(request, &mut namespaces)),
            objects::list(request, &can_be_troubled, &query)
        );
        discards.is_partial |=
            !matches!(discards_read, Ok(()) | Err(PageError::Cluster(Error::Denied { .. })));
        let mut survey = HealthReport::default();
        survey.gaps = gap_texts(&listings);
        let unread = namespaces.values().filter(|page| page.is_none()).count() as u64;
        if unread > 0 {
            survey.gaps.push(format!("the queues of {} could not be read", counted(unread, "namespace")));
        } else if !matches!(queues, Ok(()) | Err(PageError::Cluster(Error::Denied { .. }))) {
            survey.gaps.push("the other namespaces could not be listed".to_owned());
        }
        for (namespace, page) in &namespaces {
            if let Some(page) = page {
                survey.add_queues(namespace, page);
            }
        }
        for listing in listings {
            if listing.page.next.is_some() {
                let count = thousands(listing.page.objects.len() as u64);
                survey.gaps.push(format!("more than {count} {} are in trouble", listing.title()));
            }
            survey.add_objects(listing.page.objects);
        }
        let has_silent_nodes = served.is_some_and(|served| !served.gaps.is_empty());
        Arc::new(Self { survey: survey.ranked(), discards, namespaces, has_silent_nodes })
    }
}

/// Fills `pages` as the responses come, so that a deadline keeps those that have.
async fn read_queues(
    request: &PageRequest,
    pages: &mut BTreeMap<String, Option<QueueStatsPage>>,
) -> Result<(), Error> {
    let listed = request.admin.list_namespaces().await;
    pages.extend(listed.iter().flatten().map(|name| (name.clone(), None)));
    let mut names: Vec<String> = pages.keys().cloned().collect();
    names.sort_by_key(|name| name != request.namespace());
    let reads = stream::iter(names).map(|name| async move {
        let there = request.in_namespace(&name);
        let mut page = queues_in_trouble(&there.viewer.stats, &there.admin, &there.queue_query()).await;
        if let Ok(page) = &mut page {
            objects::mark_dead_letter_queues(&there, &mut page.queues).await;
            phalanx_operator::messages::keep_troubled(page);
        }
        (name, page)
    });
    let mut reads = reads.buffer_unordered(PARALLEL);
    while let Some((name, page)) = reads.next().await {
        match page {
            Err(Error::Denied { .. }) => pages.remove(&name),
            page => pages.insert(name, page.ok()),
        };
    }
    listed.map(drop)
}

/// Fills `discards` in the same way. Only namespaces with discards are read, also those without queues.
async fn read_discards(request: &PageRequest, discards: &mut DiscardSurvey) -> Result<(), Error> {
    let own = discards_and_namespaces(&request.admin).await;
    let named = own.as_ref().ok().map(|page| page.other_namespaces.clone());
    discards.add(request.namespace(), own);
    let mut names = match named {
        Some(names) => names,
        // The viewer may have no rights in the namespace of the page.
        None => request.admin.list_namespaces().await?,
    };
    names.retain(|name| name != request.namespace());
    let reads = stream::iter(names).map(|name| async move {
        let admin = request.client.in_namespace(&name).admin();
        let page = discards_of_last_day(&admin).await;
        (name, page)
    });
    let mut reads = reads.buffered(PARALLEL);
    while let Some((name, page)) = reads.next().await {
        discards.add(&name, page);
    }
    Ok(())
}
