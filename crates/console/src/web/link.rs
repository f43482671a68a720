//! URLs of pages. They are flat and relative, with all names in the query string, so that they work behind
//! any path prefix and no proxy rewrites a `%2F`.

use std::fmt::{self, Display};

use maud::{Output, ToHtml};

/// The relative address of a page.
#[derive(Clone, Debug)]
pub struct Link {
    page: String,
    query: Vec<(String, String)>,
}

impl Link {
    /// `page` is one of our own names, never something that a user wrote.
    pub fn to(page: &str) -> Self {
        Self { page: page.to_owned(), query: Vec::new() }
    }

    /// Sets a parameter. An empty value removes it.
    pub fn with(mut self, name: &str, value: impl Display) -> Self {
        self.query.retain(|(known, _)| known != name);
        self.and(name, value)
    }

    /// Adds a parameter that may be repeated.
    pub fn and(mut self, name: &str, value: impl Display) -> Self {
        let value = value.to_string();
        if !value.is_empty() {
            self.query.push((name.to_owned(), value));
        }
        self
    }

    pub fn without(mut self, names: &[&str]) -> Self {
        self.query.retain(|(known, _)| !names.contains(&known.as_str()));
        self
    }

    /// Returns a link with the same parameters to another page.
    pub fn at(self, page: &str) -> Self {
        Self { page: page.to_owned(), ..self }
    }

    pub fn page(&self) -> &str {
        &self.page
    }

    pub fn query(&self) -> &[(String, String)] {
        &self.query
    }
}

impl Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query).finish();
        write!(f, "{}{}{query}", self.page, if query.is_empty() { "" } else { "?" })
    }
}

impl ToHtml for Link {
    fn append_html_to(&self, output: &mut Output) {
        output.push(self.to_string());
    }
}
