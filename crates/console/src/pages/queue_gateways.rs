//! What gateways report about a queue: how their clients see it, who holds its messages, and its sessions.

use std::time::Duration;

use maud::{Html, html};
use phalanx_gateway::objects::{
    Detail, Field, Kind, Object, ObjectError, ObjectId, PAGE_OBJECTS_MAX, Section, Stored,
};
use phalanx_gateway::{Connections, Protocol};

use crate::html::object_detail;
use crate::html::object_table::{self, RowExtras};
use crate::html::value::amount;
use crate::objects::{self, DELETE, Listing, Ownership, kind_title, objects_of};
use crate::web::error::PageResult;
use crate::web::request::PageRequest;

/// Connections of each protocol, and sessions.
const ROWS_SHOWN: usize = 10;
/// Longest wait for all questions. A gateway that hangs must not cost the queue its page.
const DEADLINE: Duration = Duration::from_secs(4);

#[derive(Default)]
pub struct GatewayViews {
    /// The objects that are this queue.
    selves: Vec<Listing>,
    views: Vec<PageResult<Detail>>,
    connections: Vec<Listing>,
    /// Details of the connections, which provide their actions.
    connection_details: Vec<PageResult<Detail>>,
    sessions: Vec<Listing>,
}

impl GatewayViews {
    pub async fn read(request: &PageRequest, queue: &Stored, ownership: &Ownership) -> Self {
        tokio::time::timeout(DEADLINE, Box::pin(Self::ask(request, queue, ownership))).await.unwrap_or_else(
            |_| {
                let silence = ObjectError::Unavailable("the gateways did not answer in time".to_owned());
                Self { views: vec![Err(silence.into())], ..Self::default() }
            },
        )
    }

    async fn ask(request: &PageRequest, queue: &Stored, ownership: &Ownership) -> Self {
        let query = objects::query(request).with_stored(queue.clone()).with_limit(ROWS_SHOWN);
        let all = query.clone().with_limit(PAGE_OBJECTS_MAX);
        // Other protocols can reach it too, but people know a queue by the one that made it.
        let is_self = |protocol: &Protocol, kind: &Kind| {
            matches!(kind.section, Section::Queues | Section::Subscriptions)
                && !matches!(ownership, Ownership::Object(id, _) if id.protocol != protocol.name)
        };
        let (mut selves, mut connections, sessions) = tokio::join!(
            objects::list(request, &is_self, &query),
            objects::list(request, &|_, kind| kind.name == Connections::KIND.name, &all),
            objects::list(request, &|_, kind| kind.section == Section::Sessions, &query),
        );
        for listing in &mut selves {
            // What follows the first of an object's parts only serves it, as its dead-letter queue does.
            listing.page.objects.retain(|object| object.stored.first() == Some(queue));
        }
        for listing in &mut connections {
            listing.keep_largest("held", ROWS_SHOWN);
        }
        let (views, connection_details) =
            tokio::join!(details(request, &selves), details(request, &connections));
        Self { selves, views, connections, connection_details, sessions }
    }

    /// Who holds the queue's messages.
    pub fn holders(&self, request: &PageRequest) -> Html {
        let buttons = |object: &Object| {
            let mut details = self.connection_details.iter().flatten();
            details.find(|detail| detail.object.id == object.id).map(change_buttons).unwrap_or_default()
        };
        let extras = RowExtras { buttons: Some(&buttons), children: None };
        html! {
            (object_table::gaps(&[&self.selves[..], &self.connections, &self.sessions].concat()))
            (object_table::cards(request, &self.connections, extras))
            (object_table::cards(request, &self.sessions, RowExtras::default()))
        }
    }

    /// The queue in the terms of each protocol that knows it.
    pub fn views(&self, request: &PageRequest) -> Html {
        html! {
            @for view in &self.views {
                @match view { Ok(detail) => (render_view(request, detail)), Err(error) => (error.banner()) }
            }
        }
    }
}

async fn details(request: &PageRequest, listings: &[Listing]) -> Vec<PageResult<Detail>> {
    let ids: Vec<&ObjectId> = objects_of(listings).map(|object| &object.id).collect();
    objects::describe_all(request, &ids).await
}

fn render_view(request: &PageRequest, detail: &Detail) -> Html {
    // The page has the queue's numbers already.
    let fields: Vec<&Field> =
        detail.object.fields.iter().filter(|field| amount(&field.value).is_none()).collect();
    let title = kind_title(request, &detail.object.id);
    html! {
        (object_detail::picture(detail))
        (object_detail::facts(&title, change_buttons(detail), detail, &fields))
        (object_detail::tables(request, detail))
    }
}

/// The page has its own button that deletes the queue.
fn change_buttons(detail: &Detail) -> Html {
    html! {
        @for action in detail.actions.iter().filter(|action| action.is_change && action.name != DELETE) {
            (object_detail::change_button(&detail.object.id, action))
        }
    }
}
