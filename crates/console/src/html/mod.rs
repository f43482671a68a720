//! What pages are made of. Nothing here calls the cluster, but for the few numbers of the frame.

pub mod batch;
pub mod body;
pub mod books;
pub mod chart;
pub mod command;
pub mod flow;
pub mod frame;
pub mod job_line;
pub mod object_detail;
pub mod object_table;
pub mod queue_table;
pub mod text;
pub mod topic_graph;
pub mod value;
pub mod widgets;
