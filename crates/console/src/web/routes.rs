//! The routing table from URLs to page functions.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use phalanx_gateway::objects::Section;

use super::error::{PageError, PageResult};
use super::reply::Reply;
use super::request::PageRequest;
use crate::changes::{self, Confirmation, Done};
use crate::pages;

/// Longest wait for the reads of a page. A client would try for much longer than a person waits.
const PAGE_DEADLINE: Duration = Duration::from_secs(8);

pub async fn dispatch(request: &PageRequest) -> PageResult {
    let read = match change(request) {
        // A change is never cut short: only the client can tell whether it has happened.
        Some((ask, run)) if request.is_post => return changes::run(request, ask, run).await,
        Some((ask, _)) => changes::ask(request, ask).boxed(),
        None if request.is_post => page_for_form(request)?,
        None => page(request)?,
    };
    tokio::time::timeout(PAGE_DEADLINE, read).await.map_err(|_| PageError::NoAnswer)?
}

fn page(request: &PageRequest) -> PageResult<BoxFuture<'_, PageResult>> {
    Ok(match request.page.as_str() {
        "" => async { Ok(Reply::Redirect(request.link("overview"))) }.boxed(),
        "overview" => pages::overview::show(request).boxed(),
        "find" => pages::find::show(request).boxed(),
        "books" => pages::books::show(request).boxed(),
        "queues" => pages::queues::show(request).boxed(),
        "queue" => pages::books::or_deleted(request, pages::queue::show(request).boxed()).boxed(),
        "groups" => pages::groups::show(request).boxed(),
        "messages" => pages::messages::show(request).boxed(),
        "export-messages" => pages::export::download(request).boxed(),
        "records" => pages::records::show(request).boxed(),
        "download" => pages::message::download(request).boxed(),
        "dead-letters" => pages::dead_letters::show(request).boxed(),
        "topics" => pages::topics::show(request).boxed(),
        "topic" => pages::books::or_deleted(request, pages::topic::show(request).boxed()).boxed(),
        "exchanges" => pages::objects::show_section(request, Section::Routing).boxed(),
        "consumer-groups" => pages::objects::show_section(request, Section::ConsumerGroups).boxed(),
        "connections" => pages::objects::show_section(request, Section::Connections).boxed(),
        "sessions" => pages::objects::show_section(request, Section::Sessions).boxed(),
        "objects" => pages::objects::show(request).boxed(),
        "object" => pages::books::or_deleted(request, pages::object::show(request).boxed()).boxed(),
        "schedules" => pages::schedules::show(request).boxed(),
        "cluster" => pages::cluster::show(request).boxed(),
        "node" => pages::node::show(request).boxed(),
        "policies" => pages::policies::show(request).boxed(),
        "access" => pages::access::show(request).boxed(),
        "activity" => pages::activity::show(request).boxed(),
        "jobs" => pages::activity::show_jobs(request).boxed(),
        _ => return Err(PageError::NoSuchPage),
    })
}

/// What needs no confirmation.
fn page_for_form(request: &PageRequest) -> PageResult<BoxFuture<'_, PageResult>> {
    match request.page.as_str() {
        "stop-job" => Ok(changes::messages::stop_job(request).boxed()),
        _ => Err(PageError::NoSuchPage),
    }
}

type Change<'a> = (BoxFuture<'a, PageResult<Confirmation>>, BoxFuture<'a, PageResult<Done>>);

/// The function that says what a change will do, and the one that does it. Neither has started yet.
fn change(request: &PageRequest) -> Option<Change<'_>> {
    use changes::{
        access, cluster, messages, object, policy, queue, queue_settings, queues, schedule, send,
        subscription,
    };
    macro_rules! pair {
        ($ask:path, $run:path) => {
            ($ask(request).boxed(), $run(request).boxed())
        };
    }
    Some(match request.page.as_str() {
        "create-queue" => pair!(queue_settings::ask_create, queue_settings::create),
        "change-queue" => pair!(queue_settings::ask_update, queue_settings::update),
        "purge-queue" => pair!(queue::ask_purge, queue::purge),
        "delete-queue" => pair!(queue::ask_delete, queue::delete),
        "change-queues" => pair!(queues::ask, queues::run),
        "change-object" => pair!(object::ask, object::run),
        "move-queue" => pair!(queue::ask_move, queue::move_to_shard),
        "send" => pair!(send::ask_send, send::send),
        "send-again" => pair!(send::ask_again, send::again),
        "edit-message" => pair!(send::ask_edit, send::edit),
        "start-job" => pair!(messages::ask, messages::start_job),
        "seek" => pair!(subscription::ask_seek, subscription::seek),
        "mark" => pair!(subscription::ask_mark, subscription::mark),
        "pause-schedule" => pair!(schedule::ask, schedule::pause),
        "change-node" => pair!(cluster::ask_change_node, cluster::change_node),
        "hand-over" => pair!(cluster::ask_hand_over, cluster::hand_over),
        "rebalance" => pair!(cluster::ask_rebalance, cluster::rebalance),
        "put-policy" => pair!(policy::ask_put, policy::put),
        "delete-policy" => pair!(policy::ask_delete, policy::delete),
        "add-rule" => pair!(access::ask_add_rule, access::add_rule),
        "remove-rule" => pair!(access::ask_remove_rule, access::remove_rule),
        "change-access" => pair!(access::ask_update, access::update),
        "delete-access" => pair!(access::ask_delete, access::delete),
        _ => return None,
    })
}
