//! The search field of the top bar: goes to what has the name, or else lists what has a part of it.

use phalanx_client::{QueueStatsQuery, ResourceKind};

use crate::web::error::PageResult;
use crate::web::reply::Reply;
use crate::web::request::PageRequest;

pub async fn show(request: &PageRequest) -> PageResult {
    let text = request.params.typed("q");
    let link = match request.admin.kind_of(text).await {
        Ok(ResourceKind::Queue | ResourceKind::Subscription) => request.link_to("queue", text),
        Ok(ResourceKind::Topic) => request.link_to("topic", text),
        _ => request
            .link(if only_topics_match(request, text).await? { "topics" } else { "queues" })
            .with("q", text),
    };
    Ok(Reply::Redirect(link))
}

async fn only_topics_match(request: &PageRequest, text: &str) -> PageResult<bool> {
    let mut query = QueueStatsQuery::default();
    (query.name, query.limit) = (text.to_owned(), 1);
    let no_queue_fits = request.queue_stats(&query).await?.matching == 0;
    Ok(no_queue_fits
        && request.admin.list_topics().await?.iter().any(|topic| super::topics::fits(topic, text)))
}
