//! Merges the replies of all gateways into one, for kinds of which each gateway has its own objects.

use crate::query::position;
use crate::wire::{Question, Reply};
use crate::{ObjectError, Page, Query};

pub(crate) fn merge(question: &Question, replies: Vec<Reply>, silent_nodes: &[u64]) -> Reply {
    let mut errors = Vec::new();
    let mut pages = Vec::new();
    for reply in replies {
        match reply {
            Reply::Failed(error) => errors.push(error),
            Reply::Page(page) => pages.push(page),
            of_the_owner => return of_the_owner,
        }
    }
    errors.extend(silent_nodes.iter().map(|node| ObjectError::Unavailable(unreachable_node_text(*node))));
    if let Question::List(query) = question
        && !pages.is_empty()
    {
        return Reply::Page(merge_pages(query, pages, &errors));
    }
    // Report an object as missing only if every gateway says so.
    let most_informative = errors.into_iter().min_by_key(|error| match error {
        ObjectError::Denied(_) | ObjectError::Invalid(_) | ObjectError::Conflict(_) => 0,
        ObjectError::Unavailable(_) | ObjectError::NotServed(_) => 1,
        ObjectError::NotFound(_) => 2,
    });
    Reply::Failed(
        most_informative.unwrap_or_else(|| ObjectError::Unavailable("no gateway answered".to_owned())),
    )
}

pub(crate) fn unreachable_node_text(node: u64) -> String {
    format!("node {node} did not answer, or runs an older version")
}

fn merge_pages(query: &Query, pages: Vec<Page>, errors: &[ObjectError]) -> Page {
    // Cut at the earliest end of a page that has more. Otherwise the next page would skip that gateway's
    // remaining objects.
    let ends = pages.iter().filter_map(|page| page.next.as_ref());
    let next = ends.min_by_key(|next| next.split_once('/')).cloned();
    let mut all = Page::default();
    for page in pages {
        all.objects.extend(page.objects);
        all.gaps.extend(page.gaps);
    }
    if let Some(end) = next.as_ref().and_then(|next| next.split_once('/')) {
        all.objects.retain(|object| position(object) <= end);
    }
    all.next = next;
    all.sort_and_cut(query.limit);
    all.gaps.extend(errors.iter().map(ToString::to_string));
    all.gaps.sort();
    all.gaps.dedup();
    all
}

#[cfg(test)]
mod tests {
    use phalanx_client::gateways::GatewayAnswer;

    use super::*;
    use crate::{Object, ObjectId};

    fn id(name: char) -> ObjectId {
        ObjectId::new("line", "connection", "default", name)
    }

    #[test]
    fn pages_of_any_size_have_each_object_of_each_gateway_once() {
        for (limit, bytes_max) in [(1, 9_999), (2, 9_999), (9, 9_999), (9, 500)] {
            let mut query = Query::new("connection").with_limit(limit);
            let mut names = String::new();
            loop {
                let replies = ["fbcad", "gb", "e", ""].map(|own| {
                    let reply = Reply::Page(query.page(own.chars().map(id).map(Object::new)));
                    let body = reply.encode_within(bytes_max).into();
                    Reply::decode(&GatewayAnswer { body, ..Default::default() })
                });
                let merged = merge(&Question::List(query.clone()), replies.into(), &[3]);
                let Reply::Page(page) = merged else { panic!("{merged:?}") };
                assert_eq!(page.gaps, [unreachable_node_text(3)]);
                names.extend(page.objects.into_iter().map(|object| object.id.name));
                let Some(next) = page.next else { break };
                query.after = Some(next);
            }
            assert_eq!(names, "abcdefg", "{limit}, {bytes_max}");
        }
    }

    #[test]
    fn an_object_is_missing_only_if_every_node_says_so() {
        let missing = || Reply::Failed(ObjectError::not_found(&id('a')));
        let denied = Reply::Failed(ObjectError::Denied(String::new()));
        let merged = |other, silent| merge(&Question::Describe(id('a')), vec![missing(), other], silent);
        assert!(matches!(merged(missing(), &[]), Reply::Failed(ObjectError::NotFound(_))));
        assert!(matches!(merged(missing(), &[3]), Reply::Failed(ObjectError::Unavailable(_))));
        assert!(matches!(merged(denied, &[3]), Reply::Failed(ObjectError::Denied(_))));
    }
}
