//! The parameters of a request: its query, and the fields of its form.

use phalanx_formats::parse;

use super::error::PageError;

/// Parameters of one request. A form with a box for each message has about a hundred.
const PARAMS_MAX: usize = 2_000;

/// Fields of the form come first, so they win over parameters of the query with the same name.
#[derive(Debug, Default)]
pub struct Params {
    form: Vec<(String, String)>,
    query: Vec<(String, String)>,
}

impl Params {
    pub fn parse(query: &str, form: &[u8]) -> Self {
        let pairs = |bytes| form_urlencoded::parse(bytes).into_owned().take(PARAMS_MAX).collect();
        Self { form: pairs(form), query: pairs(query.as_bytes()) }
    }

    pub fn query(&self) -> &[(String, String)] {
        &self.query
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let pairs = self.form.iter().chain(&self.query);
        pairs.filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// A number that a page of the console has put into its form. A link cannot make one up.
    pub fn seen(&self, name: &str) -> Option<u64> {
        self.form_field(name)?.parse().ok()
    }

    /// A string that a page of the console has put into its form. A link cannot forge one.
    pub fn form_field(&self, name: &str) -> Option<&str> {
        self.form.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The value exactly as it was sent; empty if there is none.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default()
    }

    /// A value that a person typed, without the spaces around it.
    pub fn typed(&self, name: &str) -> &str {
        self.text(name).trim()
    }

    /// `None` if it is absent or empty.
    pub fn number(&self, name: &str) -> Result<Option<u64>, PageError> {
        self.parsed(name, name, parse::count)
    }

    pub fn required_number(&self, name: &str) -> Result<u64, PageError> {
        self.number(name)?.ok_or_else(|| PageError::Input(format!("The parameter {name} is missing.")))
    }

    /// `None` if it is absent or empty. `label` is what the person knows the field as.
    pub fn parsed<T>(
        &self,
        name: &str,
        label: &str,
        parse: impl FnOnce(&str) -> Result<T, String>,
    ) -> Result<Option<T>, PageError> {
        let text = Some(self.typed(name)).filter(|text| !text.is_empty());
        text.map(parse).transpose().map_err(|why| PageError::Input(format!("{label}: {why}.")))
    }

    /// The row of `choices` whose first column is the value; the first row if there is no value.
    pub fn choice<'a, T>(&self, name: &str, choices: &'a [Choice<T>]) -> Result<&'a Choice<T>, PageError> {
        let value = self.typed(name);
        let found = choices.iter().find(|choice| value.is_empty() || choice.0.eq_ignore_ascii_case(value));
        found.ok_or_else(|| {
            let known: Vec<&str> = choices.iter().map(|choice| choice.0).collect();
            PageError::Input(format!("{name}: {value:?} is none of {}.", known.join(", ")))
        })
    }
}

/// One of the values that a parameter may have: as it stands in the address, its label, and its meaning.
pub type Choice<T> = (&'static str, &'static str, T);
