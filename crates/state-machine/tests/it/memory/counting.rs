//! An allocator that counts the bytes of each thread, in the size classes of the node's allocator.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;

use mimalloc::MiMalloc;

thread_local! {
    // Constant and without a destructor: using it allocates nothing and is sound at any time of a thread's
    // life.
    static LIVE_BYTES: Cell<i64> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<i64> = const { Cell::new(0) };
}

/// The node's allocator, counting.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(bytes: i64) {
    LIVE_BYTES.with(|live| live.set(live.get().wrapping_add(bytes)));
    PEAK_BYTES.set(PEAK_BYTES.get().max(live_bytes()));
}

/// What mimalloc takes for an allocation: it has four size classes for each doubling.
fn block_bytes(size: usize) -> i64 {
    let step = if size <= 8 { 8 } else { (size.next_power_of_two() / 8).max(16) };
    size.next_multiple_of(step) as i64
}

// SAFETY: every call goes to mimalloc with the same arguments, and its result comes back unchanged, so its
// contract is kept. Counting touches constant-initialised thread-local cells, which neither allocates nor
// panics.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(block_bytes(layout.size()));
        // SAFETY: the caller's layout, under the caller's promises.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(block_bytes(layout.size()));
        // SAFETY: as above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-block_bytes(layout.size()));
        // SAFETY: the pointer came from `MiMalloc` through this allocator, with this layout.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(block_bytes(size) - block_bytes(layout.size()));
        // SAFETY: as above; the new size is the caller's.
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}

pub fn live_bytes() -> i64 {
    LIVE_BYTES.with(Cell::get)
}

/// What `work` returns, and the most bytes that it held at any moment.
pub fn with_peak<T>(work: impl FnOnce() -> T) -> (T, i64) {
    let before = live_bytes();
    PEAK_BYTES.set(before);
    (work(), PEAK_BYTES.get() - before)
}

#[test]
fn the_allocator_counts_what_this_thread_holds() {
    let before = live_bytes();
    let (held, peak) = with_peak(|| vec![1_u8; 10_000]);
    assert_eq!((live_bytes() - before, peak), (10_240, 10_240));
    drop(held);
    assert_eq!(live_bytes(), before);
    assert_eq!([8, 24, 136, 512, 513].map(block_bytes), [8, 32, 160, 512, 640]);
}
