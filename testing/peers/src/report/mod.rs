//! Reports of runs: JSON lines, tables of medians, a comparison with the goals, and a chart.

mod chart;
mod goal;
mod record;
mod summary;
mod table;

pub use chart::chart;
pub use goal::goals_table;
pub use record::Record;
pub use summary::Summary;
pub use table::tables;
