//! Pagination of list calls.

use phalanx_client::Error;
use tonic::Status;

use crate::errors::OrStatus as _;

const SIZE_DEFAULT: usize = 100;
const SIZE_MAX: usize = 1000;

/// The page that a request asks for.
pub(crate) struct Page {
    size: usize,
    token: String,
}

impl Page {
    pub(crate) fn new(page_size: i32, token: &str) -> Result<Self, Status> {
        let size = match usize::try_from(page_size) {
            Ok(0) => SIZE_DEFAULT,
            Ok(size) => size.min(SIZE_MAX),
            Err(_) => return Err(Status::invalid_argument("page_size must not be negative.")),
        };
        Ok(Self { size, token: token.to_owned() })
    }

    /// Fills the page from those of the engine, with the items that `show` accepts. Also returns the token of
    /// the next page.
    pub(crate) async fn fill<Row, Item, F>(
        mut self,
        fetch: impl Fn(u32, String) -> F,
        show: impl Fn(Row) -> Option<Item>,
    ) -> Result<(Vec<Item>, String), Status>
    where
        F: Future<Output = Result<phalanx_client::Page<Row>, Error>>,
    {
        let mut items = Vec::new();
        loop {
            let missing = self.size - items.len();
            let rows = fetch(missing as u32, self.token).await.or_status()?;
            // The engine also limits the bytes of a page, and clients limit those of a response.
            let is_cut = rows.items.len() < missing;
            items.extend(rows.items.into_iter().filter_map(&show));
            self.token = rows.next_page_token;
            if self.token.is_empty() || items.len() >= self.size || (is_cut && !items.is_empty()) {
                return Ok((items, self.token));
            }
        }
    }
}
