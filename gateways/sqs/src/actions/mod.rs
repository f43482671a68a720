//! The actions of SQS: a file for each group of them.

mod attributes;
mod batch;
mod identity;
mod listing;
mod move_tasks;
pub(crate) mod peek;
mod permissions;
mod queues;
mod receive;
mod send;
mod settle;
pub(crate) mod tags;

use crate::call::define_actions;

#[cfg(debug_assertions)]
pub(crate) use batch::read_entries;
pub(crate) use batch::read_published_entries;
pub(crate) use send::{add_aliases, check_group_id, deduplication};

define_actions! {
    "CreateQueue" => queues::create,
    "DeleteQueue" => queues::delete,
    "GetQueueUrl" => queues::get_url,
    "ListQueues" => queues::list,
    "PurgeQueue" => queues::purge,
    "ListDeadLetterSourceQueues" => queues::list_dead_letter_sources,
    "GetQueueAttributes" => attributes::get,
    "SetQueueAttributes" => attributes::set,
    "TagQueue" => tags::tag,
    "UntagQueue" => tags::untag,
    "ListQueueTags" => tags::list,
    "AddPermission" => permissions::add,
    "RemovePermission" => permissions::remove,
    "SendMessage" => send::send,
    "SendMessageBatch" => send::send_batch,
    "ReceiveMessage" => receive::receive,
    "DeleteMessage" => settle::delete,
    "DeleteMessageBatch" => settle::delete_batch,
    "ChangeMessageVisibility" => settle::change_visibility,
    "ChangeMessageVisibilityBatch" => settle::change_visibility_batch,
    "StartMessageMoveTask" => move_tasks::start,
    "ListMessageMoveTasks" => move_tasks::list,
    "CancelMessageMoveTask" => move_tasks::cancel,
    "GetCallerIdentity" => identity::get,
}
