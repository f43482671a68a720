//! Parses the lines of a script into commands, and a command into keywords with values.

use crate::limits::COMMAND_BYTES_MAX;

/// Data sets of z/OS have records of this width, whose last columns may number them.
const RECORD_COLUMNS: usize = 80;
const NUMBER_COLUMN: usize = 72;

/// A command whose continuation lines are joined.
pub(super) struct CommandText {
    /// Where it begins, from 1.
    pub(super) line: usize,
    text: String,
    /// The file ends although the command is continued.
    is_cut_off: bool,
}

/// `KEYWORD` or `KEYWORD(value)`. What is not in quotes is folded to upper case.
pub(super) struct Parameter {
    pub(super) keyword: String,
    pub(super) value: Option<String>,
}

/// The commands of a script whose lines end in a line feed.
pub(super) fn commands(script: &str) -> impl Iterator<Item = CommandText> {
    let mut lines = (1..).zip(script.lines().map(trim_line));
    let mut after_semicolon = None;
    std::iter::from_fn(move || {
        let mut command: Option<CommandText> = None;
        let mut is_quoted = false;
        let mut keeps_indent = false;
        while let Some((number, line)) = after_semicolon.take().or_else(|| lines.next()) {
            // dmpmqcfg writes comments, which end in a plus, in the middle of commands.
            let is_comment =
                line.starts_with('*') || (!is_quoted && line.trim_start().starts_with(['*', '#']));
            if line.is_empty() || is_comment {
                continue;
            }
            let line = if keeps_indent { line } else { line.trim_start() };
            let semicolon = line.find(|letter| {
                is_quoted ^= letter == '\'';
                letter == ';' && !is_quoted
            });
            after_semicolon = semicolon.map(|at| (number, &line[at + 1..]));
            let continued = line.strip_suffix(['+', '-']).filter(|_| semicolon.is_none());
            let open =
                command.get_or_insert(CommandText { line: number, text: String::new(), is_cut_off: true });
            open.text += continued.unwrap_or(&line[..semicolon.unwrap_or(line.len())]);
            if continued.is_none() {
                open.is_cut_off = false;
                break;
            }
            keeps_indent = line.ends_with('-');
        }
        command
    })
}

/// Strips the byte order mark, the record number and the DOS end-of-file mark from a line.
fn trim_line(line: &str) -> &str {
    let line = line.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}').trim_end();
    match line.split_at_checked(NUMBER_COLUMN).filter(|_| line.len() == RECORD_COLUMNS) {
        Some((text, number)) if number.bytes().all(|byte| byte.is_ascii_digit()) => text.trim_end(),
        _ => line,
    }
}

impl CommandText {
    pub(super) fn parameters(&self) -> Result<Vec<Parameter>, String> {
        if self.is_cut_off {
            return Err("the file ends after a + or -".to_owned());
        }
        if self.text.len() > COMMAND_BYTES_MAX {
            return Err(format!("a command has at most {COMMAND_BYTES_MAX} bytes"));
        }
        let is_separator = |letter: char| letter.is_whitespace() || letter == ',';
        let mut parameters = Vec::new();
        let mut rest = self.text.trim_start_matches(is_separator);
        while let Some(first) = rest.chars().next() {
            let end = rest.find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(rest.len());
            if end == 0 {
                return Err(format!("expected a keyword, found {first:?}"));
            }
            let keyword = rest[..end].to_ascii_uppercase();
            rest = rest[end..].trim_start();
            let mut value = None;
            if let Some(inner) = rest.strip_prefix('(') {
                let end = closing_parenthesis(inner).map_err(|what| format!("{keyword} lacks {what}"))?;
                value = Some(unquote(inner[..end].trim()));
                rest = &inner[end + 1..];
            }
            parameters.push(Parameter { keyword, value });
            rest = rest.trim_start_matches(is_separator);
        }
        Ok(parameters)
    }
}

fn closing_parenthesis(text: &str) -> Result<usize, &'static str> {
    let mut is_quoted = false;
    let mut depth = 0;
    for (position, byte) in text.bytes().enumerate() {
        match byte {
            b'\'' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'(' => depth += 1,
            b')' if depth == 0 => return Ok(position),
            b')' => depth -= 1,
            _ => {}
        }
    }
    Err(if is_quoted { "a closing quote" } else { "a closing parenthesis" })
}

/// A blank stands for no value.
fn unquote(value: &str) -> String {
    match value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')) {
        Some(quoted) => quoted.trim_end_matches(' ').replace("''", "'"),
        None => value.to_ascii_uppercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(script: &str, expected: &[&str]) {
        let show = |one: &Parameter| format!("{}={}", one.keyword, one.value.as_deref().unwrap_or_default());
        let read = commands(script).map(|command| match command.parameters() {
            Ok(all) => format!("{} {}", command.line, all.iter().map(show).collect::<Vec<_>>().join(" ")),
            Err(why) => why,
        });
        assert_eq!(read.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn only_what_is_not_quoted_is_folded() {
        check("def ql ( a.b ),descr('It''s (a); b')x(' ')", &["1 DEF= QL=A.B DESCR=It's (a); b X="]);
    }

    #[test]
    fn a_plus_drops_the_indent_and_a_minus_keeps_it() {
        check("* it's +\na('b+ \n  #c-\n d') +\n*  e(f) +\n\n g", &["2 A=b#c d G="]);
        check(&format!("{:72}00000100\n b", "a +"), &["1 A= B="]);
    }

    #[test]
    fn a_semicolon_ends_a_command() {
        check("a; b +\n c; * note\nd", &["1 A=", "1 B= C=", "3 D="]);
    }

    #[test]
    fn a_mistake_costs_only_its_command() {
        let expected = [
            "A lacks a closing quote",
            "2 C=",
            "D lacks a closing parenthesis",
            "the file ends after a + or -",
        ];
        check("a('b)\nc\nd(e f(g)\nh +", &expected);
    }
}
