//! Actions that an operator can run on an object.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Edge, Table};

/// Input values by [`Input::key`], as the user typed them.
pub type Inputs = BTreeMap<String, String>;

/// An action, which the console shows as a form and the command line runs as a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Action {
    /// Name of the action, such as `route`, `reset`, `close` or `delete`.
    pub name: String,
    /// Label of the action's button.
    pub title: String,
    /// The values that the action asks for.
    pub inputs: Vec<Input>,
    /// Whether the action changes something, and is therefore previewed and confirmed. Other actions always
    /// run as previews.
    pub is_change: bool,
}

impl Action {
    /// An action that changes nothing.
    #[must_use]
    pub fn new(name: impl Into<String>, title: impl Into<String>) -> Self {
        Self { name: name.into(), title: title.into(), inputs: Vec::new(), is_change: false }
    }

    /// Adds to [`Self::inputs`].
    #[must_use]
    pub fn with_input(mut self, input: Input) -> Self {
        self.inputs.push(input);
        self
    }

    /// Sets [`Self::is_change`].
    #[must_use]
    pub fn with_change(mut self, is_change: bool) -> Self {
        self.is_change = is_change;
        self
    }
}

/// A value that an action asks for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Input {
    /// Name of the input, in snake case.
    pub key: String,
    /// Label of the input.
    pub title: String,
    /// Description of the valid values, with an example.
    pub hint: String,
    /// Default value; empty if there is none.
    pub default: String,
    /// The allowed values; empty if any string is allowed.
    pub choices: Vec<String>,
    /// Whether a value is required.
    pub is_required: bool,
}

impl Input {
    /// Creates an optional input that accepts any string.
    #[must_use]
    pub fn new(key: impl Into<String>, title: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            title: title.into(),
            hint: String::new(),
            default: String::new(),
            choices: Vec::new(),
            is_required: false,
        }
    }

    /// Sets [`Self::hint`].
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = hint.into();
        self
    }

    /// Sets [`Self::default`].
    #[must_use]
    pub fn with_default(mut self, default: impl Into<String>) -> Self {
        self.default = default.into();
        self
    }

    /// Adds to [`Self::choices`].
    #[must_use]
    pub fn with_choice(mut self, choice: impl Into<String>) -> Self {
        self.choices.push(choice.into());
        self
    }

    /// Sets [`Self::is_required`].
    #[must_use]
    pub fn with_required(mut self, is_required: bool) -> Self {
        self.is_required = is_required;
        self
    }
}

/// What an action did, or would do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Outcome {
    /// A summary in one sentence.
    pub summary: String,
    /// Tables with the details.
    pub tables: Vec<Table>,
    /// Edges of a diagram that illustrates the outcome.
    pub edges: Vec<Edge>,
    /// After a preview: the inputs with which the real run does exactly what was shown. If a gateway leaves
    /// them empty, the inputs of the preview are used.
    pub confirmed_inputs: Inputs,
}

impl Outcome {
    /// Creates an outcome that has only a summary.
    #[must_use]
    pub fn new(summary: impl Into<String>) -> Self {
        Self {
            summary: summary.into(),
            tables: Vec::new(),
            edges: Vec::new(),
            confirmed_inputs: Inputs::new(),
        }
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

    /// Sets [`Self::confirmed_inputs`].
    #[must_use]
    pub fn with_confirmed_inputs(mut self, confirmed_inputs: Inputs) -> Self {
        self.confirmed_inputs = confirmed_inputs;
        self
    }
}
