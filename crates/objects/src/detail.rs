//! The detail view of an object.

use serde::{Deserialize, Serialize};

use crate::{Action, Field, Object, Value};

/// Maximum number of rows that [`Table::push`] keeps.
pub const TABLE_ROWS_MAX: usize = 2000;

/// Everything that is shown about one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Detail {
    /// The object as a list shows it.
    pub object: Object,
    /// Settings and state that a list does not show.
    pub facts: Vec<Field>,
    /// Tables of related items, such as partitions or members.
    pub tables: Vec<Table>,
    /// Edges of the object's diagram.
    pub edges: Vec<Edge>,
    /// The actions that the caller may run.
    pub actions: Vec<Action>,
}

impl Detail {
    /// Creates a detail view without facts, tables, edges or actions.
    #[must_use]
    pub fn new(object: Object) -> Self {
        Self { object, facts: Vec::new(), tables: Vec::new(), edges: Vec::new(), actions: Vec::new() }
    }

    /// Adds to [`Self::facts`].
    #[must_use]
    pub fn with_fact(mut self, key: impl Into<String>, value: impl Into<Value>) -> Self {
        self.facts.push(Field::new(key, value));
        self
    }

    /// Adds to [`Self::tables`].
    #[must_use]
    pub fn with_table(mut self, table: Table) -> Self {
        self.tables.push(table);
        self
    }

    /// Adds to [`Self::edges`].
    #[must_use]
    pub fn with_edge(mut self, edge: Edge) -> Self {
        self.edges.push(edge);
        self
    }

    /// Adds to [`Self::actions`].
    #[must_use]
    pub fn with_action(mut self, action: Action) -> Self {
        self.actions.push(action);
        self
    }
}

/// Rows that all have the same keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Table {
    /// Heading of the table.
    pub title: String,
    /// The rows, in display order.
    pub rows: Vec<Vec<Field>>,
    /// Number of rows that were omitted.
    pub omitted: u64,
}

impl Table {
    /// Creates an empty table.
    #[must_use]
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), rows: Vec::new(), omitted: 0 }
    }

    /// Adds a row, or counts it as omitted if there are [`TABLE_ROWS_MAX`].
    pub fn push(&mut self, row: Vec<Field>) {
        if self.rows.len() < TABLE_ROWS_MAX {
            self.rows.push(row);
        } else {
            self.omitted += 1;
        }
    }

    /// [Pushes](Self::push) each row.
    #[must_use]
    pub fn with_rows(mut self, rows: impl IntoIterator<Item = Vec<Field>>) -> Self {
        rows.into_iter().for_each(|row| self.push(row));
        self
    }
}

/// An edge of a diagram, such as a binding.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edge {
    /// Where messages come from.
    pub from: Value,
    /// Where messages go.
    pub to: Value,
    /// Describes which messages follow this edge.
    pub label: String,
    /// Whether the message being traced follows this edge. `None`: no message is being traced.
    pub is_taken: Option<bool>,
}

impl Edge {
    /// Creates an edge that is not about a particular message.
    #[must_use]
    pub fn new(from: impl Into<Value>, to: impl Into<Value>, label: impl Into<String>) -> Self {
        Self { from: from.into(), to: to.into(), label: label.into(), is_taken: None }
    }

    /// Sets [`Self::is_taken`].
    #[must_use]
    pub fn with_taken(mut self, is_taken: bool) -> Self {
        self.is_taken = Some(is_taken);
        self
    }
}
