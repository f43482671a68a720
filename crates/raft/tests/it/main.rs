//! Tests groups of real replicas over real connections, when nodes die, fall behind or lose stored bytes.

mod bulk_read;
mod cluster;
mod committer;
mod copies;
mod feature_level;
mod full_log;
mod leadership;
mod quarantine;
mod replication;
mod snapshots;
mod watched_engine;
