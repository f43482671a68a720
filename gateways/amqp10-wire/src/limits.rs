//! The fixed limits. Those that a gateway chooses are in [`Settings`](crate::Settings).

/// How deep lists, maps, arrays and described values may be nested. It bounds all recursion in this crate.
pub const NESTING_DEPTH_MAX: usize = 32;

/// Elements of all lists, maps and arrays of one message or value, and its sections.
pub const ELEMENT_COUNT_MAX: usize = 256 * 1024;

/// Most elements in one performative. It is lower than for a message, because a gateway keeps an attach for
/// as long as its link.
pub const PERFORMATIVE_ELEMENT_COUNT_MAX: usize = 1024;

/// Most elements in a disposition, whose outcome can change many properties of a message.
pub const DISPOSITION_ELEMENT_COUNT_MAX: usize = 4096;

/// How many more elements than bytes an input may have. Only in an array can an element take no byte.
pub const ZERO_WIDTH_ELEMENT_COUNT_MAX: usize = 256;

/// The frame size that every peer must accept, bytes (section 2.8.19).
pub const MIN_MAX_FRAME_SIZE: u32 = 512;

/// Longest delivery tag, bytes (section 2.8.7).
pub const DELIVERY_TAG_BYTES_MAX: usize = 32;

/// Longest transaction id, bytes (section 4.5.4).
pub const TXN_ID_BYTES_MAX: usize = 32;

/// How much of a refused message is skipped, so that its link can go on. Beyond it, the link is detached.
pub const SKIPPED_BYTES_MAX: usize = 128 * 1024 * 1024;

/// The shortest idle time-out that a peer may ask for.
pub const IDLE_TIME_OUT_MS_MIN: u32 = 100;

/// The highest link handle of a session, in each direction.
pub const HANDLE_MAX: u32 = 256 * 1024 - 1;

/// Links of a connection that this end has detached and the peer has not. Each keeps two handles in use.
/// The Service Bus SDK for Python never detaches a link that was refused.
pub const HALF_DETACHED_COUNT_MAX: usize = 64 * 1024;

/// A session's incoming window, transfer frames. It is renewed when half is used: back-pressure comes from
/// link credit and from the socket.
pub const INCOMING_WINDOW_FRAMES: u32 = 64 * 1024;
