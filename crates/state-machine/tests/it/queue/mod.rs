//! What a queue promises, one scenario for each promise.

mod scenario;
mod sparse_pages;

mod auto_ack;
mod checkpoint;
mod consumers;
mod dead_letter_reasons;
mod dead_processes;
mod dedup_options;
mod delay;
mod disuse;
mod ends;
mod fair;
mod groups;
mod leases;
mod limits;
mod looking;
mod overflow;
mod page_rewrites;
mod presence;
mod priority;
mod ready_limit;
mod receivers;
mod retired;
mod retroactive_ttl;
mod retry;
mod schedules;
mod searching;
mod sending;
mod settling;
mod single;
mod suspects;
mod taking;
mod ttl;
mod waking;
mod wall_clock;
