//! The client against a fake cluster in the same process: no sockets, paused time, and faults on demand.

mod callers;
mod connections;
mod consumer;
mod fake;
mod for_each;
mod leader_probe;
mod linger;
mod metrics;
mod old_names;
mod older_nodes;
mod producer;
mod routing;
mod send_all;
mod slow_cluster;
mod stop_on_refusal;
mod traces;
mod unary;
mod without_handle;
