//! Renders the `phalanx` command that is equivalent to a page. User input is quoted so that it stays one word
//! in any bash-like shell, and the page shows exactly what is copied.

use std::fmt::{self, Display};

use maud::{Output, ToHtml, html};

use super::text::is_hidden;

#[derive(Clone, Debug)]
pub struct ShellCommand {
    words: String,
    arguments: Vec<String>,
    options: Vec<String>,
    /// Commands on the lines below.
    following: Vec<Self>,
}

impl ShellCommand {
    pub fn new(words: &str) -> Self {
        Self { words: words.to_owned(), arguments: Vec::new(), options: Vec::new(), following: Vec::new() }
    }

    /// Adds a command that runs if this one succeeds.
    pub fn then(mut self, next: Self) -> Self {
        self.following.push(next);
        self
    }

    pub fn argument(mut self, value: impl Display) -> Self {
        self.arguments.push(quote(&value.to_string()));
        self
    }

    /// Adds `--name value`, unless the value is empty.
    pub fn option(self, name: &str, value: impl Display) -> Self {
        let value = value.to_string();
        if value.is_empty() { self } else { self.option_even_empty(name, &value) }
    }

    pub fn option_even_empty(mut self, name: &str, value: &str) -> Self {
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.options.push(format!("--{name}{separator}{}", quote(value)));
        self
    }

    pub fn flag(mut self, name: &str, is_set: bool) -> Self {
        self.options.extend(is_set.then(|| format!("--{name}")));
        self
    }
}

impl Display for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let could_be_option = |word: &String| word.trim_start_matches(['$', '\'', '"']).starts_with('-');
        let words = if self.arguments.iter().any(could_be_option) {
            [&self.options[..], &["--".to_owned()], &self.arguments].concat()
        } else {
            [&self.arguments[..], &self.options].concat()
        };
        write!(f, "phalanx {}", self.words)?;
        words.iter().try_for_each(|word| write!(f, " {word}"))?;
        self.following.iter().try_for_each(|next| write!(f, " &&\n{next}"))
    }
}

impl ToHtml for ShellCommand {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            div.command { code { (self.to_string()) } button.copy type="button" hidden { "Copy" } }
        });
    }
}

/// Libraries for this leave control characters as they are, which a page cannot show.
fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,@%+".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else if word.contains(is_hidden) {
        let mut quoted = String::from("$'");
        for c in word.chars() {
            if is_hidden(c) || c == '\'' || c == '\\' {
                quoted.extend(c.to_string().bytes().map(|byte| format!("\\x{byte:02x}")));
            } else {
                quoted.push(c);
            }
        }
        quoted + "'"
    } else if word.contains('\'') && !word.contains(['"', '$', '`', '\\', '!']) {
        format!("\"{word}\"")
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_each_word_back_as_it_was() {
        let words =
            ["plain", "", "a b", "country = 'de'", "$(id) `id` \"'\\ !!", "x\ny\u{202e}'\\z", "~", "*", "=a"];
        for word in words {
            let script = format!("printf %s {}", quote(word));
            let printed = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(printed.stdout).unwrap(), word, "{script}");
        }
    }

    #[test]
    fn a_name_that_begins_with_a_dash_is_not_taken_for_an_option() {
        let command = ShellCommand::new("queue purge").argument("--yes").option("namespace", "-n");
        assert_eq!(command.to_string(), "phalanx queue purge --namespace=-n -- --yes");
    }
}
