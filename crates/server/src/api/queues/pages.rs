//! `Queues.Peek` and `Queues.ListGroups`. The pages of a partitioned queue go through one part after the
//! other, which is the order of its sequences.

use std::cmp::Reverse;

use futures::future::try_join_all;
use phalanx_proto::parts::{self, SEQUENCES_PER_PART};
use phalanx_proto::v1;
use prost::Message as _;
use tonic::{Response, Status};

use super::{groups, peek_by_id};
use crate::api::admin_call::{AdminCall, ExpectedQueue};
use crate::api::messages::limits::{
    GROUPS_PAGE_DEFAULT, GROUPS_PAGE_MAX, PEEK_MESSAGES_DEFAULT, PEEK_MESSAGES_MAX,
};
use crate::status;

/// A page of this size does not continue into the next part, which may add a whole page of its own.
const JOINED_BYTES_MAX: usize = 256 * 1024;

pub(super) async fn peek(
    call: &AdminCall<'_, v1::PeekRequest>,
) -> Result<Response<v1::PeekResponse>, Status> {
    let request = &call.request;
    let whole = match peek_one(call).await {
        Err(refusal) => call.partitioned(refusal, &request.name, 0).await?,
        answer => return answer,
    };
    let count = whole.settings.parts;
    let mut calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
    let (mut number, mut token) = match request.from_sequence {
        _ if request.delayed => read_token(&request.page_token, count)?,
        0 if request.newest_first => (count, ""),
        from => (parts::of_sequence(from, count), ""),
    };
    let wanted = page_size(request.max_messages, PEEK_MESSAGES_DEFAULT, PEEK_MESSAGES_MAX);
    let mut page = v1::PeekResponse::default();
    loop {
        let of_part = &mut calls[number as usize - 1];
        of_part.request.max_messages = (wanted - page.messages.len()) as u32;
        of_part.request.page_token = std::mem::take(&mut token).to_owned();
        let more = peek_one(of_part).await?.into_inner();
        page.messages.extend(more.messages);
        *page.looked_at.get_or_insert(0) += more.looked_at.unwrap_or(0);
        page.next_sequence = more.next_sequence;
        if request.delayed {
            page.next_page_token = next_token(number, count, &more.next_page_token);
        }
        let is_last = number == if request.newest_first { 1 } else { count };
        if more.next_sequence != 0 || !more.next_page_token.is_empty() || is_last {
            return Ok(Response::new(page));
        }
        if request.newest_first {
            page.next_sequence = u64::from(number) * SEQUENCES_PER_PART - 1;
            number -= 1;
        } else {
            number += 1;
            page.next_sequence = if request.delayed { 0 } else { u64::from(number) * SEQUENCES_PER_PART };
        }
        if page.messages.len() >= wanted || page.encoded_len() >= JOINED_BYTES_MAX {
            return Ok(Response::new(page));
        }
    }
}

pub(super) async fn list_groups(
    call: &AdminCall<'_, v1::ListGroupsRequest>,
) -> Result<Response<v1::ListGroupsResponse>, Status> {
    let whole = match list_groups_of_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, 0).await?,
        answer => return answer,
    };
    let mut calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
    let wanted = page_size(call.request.page_size, GROUPS_PAGE_DEFAULT, GROUPS_PAGE_MAX);
    let mut page = v1::ListGroupsResponse::default();
    if call.request.order_by() == v1::GroupOrder::Oldest {
        let reads: Vec<_> = calls.iter().map(list_groups_of_one).collect();
        let answers = try_join_all(reads).await?;
        page.groups.extend(answers.into_iter().flat_map(|answer| answer.into_inner().groups));
        page.groups.sort_by_key(|group| Reverse(group.oldest_age_ms));
        page.groups.truncate(wanted);
        return Ok(Response::new(page));
    }
    let count = whole.settings.parts;
    let (first, mut token) = read_token(&call.request.page_token, count)?;
    for number in first..=count {
        let of_part = &mut calls[number as usize - 1];
        of_part.request.page_size = (wanted - page.groups.len()) as u32;
        of_part.request.page_token = std::mem::take(&mut token).to_owned();
        let more = list_groups_of_one(of_part).await?.into_inner();
        page.groups.extend(more.groups);
        page.next_page_token = next_token(number, count, &more.next_page_token);
        if page.groups.len() >= wanted || !more.next_page_token.is_empty() {
            break;
        }
    }
    Ok(Response::new(page))
}

async fn peek_one(call: &AdminCall<'_, v1::PeekRequest>) -> Result<Response<v1::PeekResponse>, Status> {
    call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
        peek_by_id::peek(&call.state.dispatcher, &replica, entry.uid, &call.request).await
    })
    .await
}

async fn list_groups_of_one(
    call: &AdminCall<'_, v1::ListGroupsRequest>,
) -> Result<Response<v1::ListGroupsResponse>, Status> {
    call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
        groups::list_groups(&replica, entry.uid, &call.request).await
    })
    .await
}

fn page_size(asked: u32, default: u32, max: u32) -> usize {
    (if asked == 0 { default } else { asked.min(max) }) as usize
}

/// The part in which a page begins, and the token for that part.
fn read_token(token: &str, count: u32) -> Result<(u32, &str), Status> {
    if token.is_empty() {
        return Ok((1, ""));
    }
    token
        .split_once(':')
        .and_then(|(number, rest)| Some((number.parse::<u32>().ok()?, rest)))
        .filter(|(number, _)| (1..=count).contains(number))
        .ok_or_else(|| status::invalid("page_token", "is not from an earlier page"))
}

fn next_token(number: u32, count: u32, of_part: &str) -> String {
    match of_part {
        "" if number == count => String::new(),
        "" => format!("{}:", number + 1),
        _ => format!("{number}:{of_part}"),
    }
}
