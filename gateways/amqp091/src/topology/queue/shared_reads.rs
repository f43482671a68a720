//! Lets concurrent lookups of a queue share one read.
//!
//! The answer lists all consumers of the queue. When thousands of clients declare it and attach, a read for
//! each would take quadratic time. Invariant: a lookup only gets the answer to a read that began after it was
//! asked, so it sees everything that a read of its own would see.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub(in crate::topology) struct SharedReads<T> {
    /// Only names that are being looked up.
    by_name: Mutex<HashMap<String, ReadState<T>>>,
}

/// The number of a read, and its answer. It is locked during the next read.
type LastRead<T> = Arc<tokio::sync::Mutex<Option<(u64, T)>>>;

struct ReadState<T> {
    lookups: usize,
    reads_begun: u64,
    last: LastRead<T>,
}

/// Counts a lookup until it is answered or dropped.
struct LookupGuard<'a, T> {
    reads: &'a SharedReads<T>,
    name: &'a str,
}

impl<T> Default for SharedReads<T> {
    fn default() -> Self {
        Self { by_name: Mutex::default() }
    }
}

impl<T: Clone> SharedReads<T> {
    /// Runs `read`, unless another lookup of this name begins a read first.
    pub(in crate::topology) async fn get(&self, name: &str, read: impl Future<Output = T>) -> T {
        let (begun_before, last) = self.edit(name, |state| {
            state.lookups += 1;
            (state.reads_begun, Arc::clone(&state.last))
        });
        let _counted = LookupGuard { reads: self, name };
        let mut last = last.lock().await;
        if let Some((_, answer)) = last.as_ref().filter(|(number, _)| *number > begun_before) {
            return answer.clone();
        }
        let number = self.edit(name, |state| {
            state.reads_begun += 1;
            state.reads_begun
        });
        last.insert((number, read.await)).1.clone()
    }

    fn edit<R>(&self, name: &str, edit: impl FnOnce(&mut ReadState<T>) -> R) -> R {
        let new = || ReadState { lookups: 0, reads_begun: 0, last: Arc::default() };
        edit(self.by_name.lock().entry(name.to_owned()).or_insert_with(new))
    }
}

impl<T> Drop for LookupGuard<'_, T> {
    fn drop(&mut self) {
        let mut by_name = self.reads.by_name.lock();
        let Some(state) = by_name.get_mut(self.name) else { return };
        state.lookups -= 1;
        if state.lookups == 0 {
            by_name.remove(self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lookups_share_a_read_but_never_one_that_began_before_them() {
        let (reads, count) = (SharedReads::default(), Cell::new(0));
        let read = async || {
            let number = count.replace(count.get() + 1);
            tokio::time::sleep(Duration::from_secs(1)).await;
            number
        };
        let answers = join_all((0..5).map(|_| reads.get("q", read()))).await;
        assert_eq!(answers, [0, 1, 1, 1, 1]);
        assert!(reads.by_name.lock().is_empty());
    }
}
