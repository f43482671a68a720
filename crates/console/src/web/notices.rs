//! The result of a change, shown on the next page. The URL carries only an id, so that a crafted link cannot
//! make the console display arbitrary text.

use std::collections::VecDeque;

use maud::Html;
use parking_lot::Mutex;

/// Notices that are kept. A browser asks for its own at once.
const NOTICES_MAX: usize = 64;

#[derive(Default)]
pub struct Notices(Mutex<VecDeque<(u128, Html)>>);

impl Notices {
    /// Returns the id of the notice.
    pub fn add(&self, notice: Html) -> String {
        let id = rand::random();
        let mut notices = self.0.lock();
        notices.truncate(NOTICES_MAX - 1);
        notices.push_front((id, notice));
        format!("{id:x}")
    }

    /// A notice is shown once: after a reload it would say that the change was made again.
    pub fn take(&self, id: &str) -> Option<Html> {
        let id = u128::from_str_radix(id, 16).ok()?;
        let mut notices = self.0.lock();
        let position = notices.iter().position(|notice| notice.0 == id)?;
        notices.remove(position).map(|notice| notice.1)
    }
}
