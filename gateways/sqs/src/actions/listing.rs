//! Paginated lists of queues.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use phalanx_client::{Client, Queue};

use crate::queue::name;
use crate::region::naming::plain;
use crate::wire::Input;
use crate::wire::errors::ApiError;
use crate::wire::input::invalid_value;

/// Queues on a page.
const PAGE_MAX: i64 = 1_000;
/// Queues that are read at once.
const READ_PAGE: u32 = 1_000;

/// The page that a caller asks for.
pub(super) struct Page {
    count: usize,
    /// Whether the response may carry a token for a next page. That is so only if the request gives a page
    /// size.
    has_next: bool,
    position: Position,
}

/// Where a page begins.
#[derive(Default)]
struct Position {
    /// Token of the page of Phalanx that it begins in.
    page_token: Option<String>,
    /// The last queue of the page before.
    after: String,
}

impl Page {
    pub(super) fn read(input: &mut Input) -> Result<Self, ApiError> {
        let count = input.integer("MaxResults", 1..=PAGE_MAX)?;
        let position = match input.text("NextToken")?.filter(|token| !token.is_empty()) {
            Some(token) => Position::decode(&token)
                .ok_or_else(|| invalid_value("NextToken", &token, "It is not a token of this service."))?,
            None => Position::default(),
        };
        Ok(Self { count: count.unwrap_or(PAGE_MAX) as usize, has_next: count.is_some(), position })
    }
}

impl Position {
    fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(format!("{}\0{}", self.page_token.as_deref().unwrap_or_default(), self.after))
    }

    fn decode(token: &str) -> Option<Self> {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        let (page_token, after) = text.split_once('\0')?;
        let page_token = Some(page_token.to_owned()).filter(|token| !token.is_empty());
        Some(Self { page_token, after: after.to_owned() })
    }
}

/// Names of the queues that match, and the token of the next page. Queues whose names SQS does not allow are
/// left out.
pub(super) async fn list(
    client: &Client,
    page: Page,
    matches: impl Fn(&Queue) -> bool,
) -> Result<(Vec<String>, Option<String>), ApiError> {
    let Page { count, has_next, mut position } = page;
    let mut names: Vec<String> = Vec::new();
    loop {
        let (queues, next) = client.admin().list_queues_page(READ_PAGE, position.page_token.clone()).await?;
        let fits = |queue: &Queue| {
            queue.name > position.after && name::is_valid(&plain(&queue.name)) && matches(queue)
        };
        for queue in queues.into_iter().filter(fits) {
            if names.len() == count {
                position.after = names.pop().unwrap_or_default();
                let token = position.encode();
                names.push(position.after);
                return Ok((names, has_next.then_some(token)));
            }
            names.push(queue.name);
        }
        match next {
            Some(next) => position.page_token = Some(next),
            None => return Ok((names, None)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_read_back_from_its_token() {
        for (page_token, after) in [(None, "a"), (Some("m".to_owned()), "n.fifo")] {
            let position = Position { page_token: page_token.clone(), after: after.to_owned() };
            let read = Position::decode(&position.encode()).unwrap();
            assert_eq!((read.page_token, read.after.as_str()), (page_token, after));
        }
        assert!(Position::decode("?").is_none());
    }
}
