//! The HTML components of pages. Nothing here calls the cluster, except for the few numbers in the page
//! frame.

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
