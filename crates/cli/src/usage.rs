//! Parses the command line. Reports a usage error as one line with a hint, and warns about ambiguous values.

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Arg, CommandFactory as _, Parser as _};
use phalanx_formats::parse;

use crate::args::{Cli, with_command_headings};
use crate::command::cluster::check::EXIT_CHECK_UNKNOWN;
use crate::terminal::output::{self, EXIT_USAGE};

/// Parses the arguments of this process. As in clap, a request for help is returned as an error.
pub fn parse_command_line() -> Result<Cli, clap::Error> {
    Cli::try_parse().map_err(|error| match error.kind() {
        // Laying out the command list copies all commands, so it is done only when help is printed.
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            with_command_headings(Cli::command()).try_get_matches().err().unwrap_or(error)
        }
        _ => error,
    })
}

/// Prints what clap reports. Help and version are results; everything else is one line on standard error.
pub fn report(error: &clap::Error) -> ExitCode {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            output::print_bytes(error.render().to_string().as_bytes(), false);
            return ExitCode::SUCCESS;
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            output::note(error.render().to_string().trim_end());
        }
        _ => output::note(&format!("phalanx: {}", one_line(&error.render().to_string()))),
    }
    // A monitoring system must not mistake a usage error for a broken cluster.
    let words = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned());
    ExitCode::from(if is_check(words) { EXIT_CHECK_UNKNOWN } else { EXIT_USAGE })
}

/// Runs `read`, which parses flags or a file, and prints a warning for each ambiguous value.
pub fn showing_warnings<T>(read: impl FnOnce() -> T) -> T {
    let (value, warnings) = parse::with_warnings(read);
    for warning in warnings {
        output::note(&format!("phalanx: warning: {warning}"));
    }
    value
}

/// Whether the command is `check`: the first word that is neither an option nor the value of one. An error of
/// clap does not name the command.
fn is_check(mut words: impl Iterator<Item = String>) -> bool {
    let cli = Cli::command();
    let takes_value = |word: &str| {
        let is_it = |option: &Arg| {
            let long = option.get_long().map(|name| format!("--{name}"));
            let short = option.get_short().map(|letter| format!("-{letter}"));
            [long, short].into_iter().flatten().any(|name| name == word)
        };
        cli.get_arguments().any(|option| option.get_action().takes_values() && is_it(option))
    };
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            return word == "check";
        }
        if takes_value(&word) {
            words.next();
        }
    }
    false
}

/// Joins the paragraphs that clap prints: the error, its tips, and the command whose help says more.
fn one_line(text: &str) -> String {
    let mut error_lines: Vec<&str> = Vec::new();
    let mut hints = Vec::new();
    let mut usage = None;
    for line in text.lines().map(str::trim) {
        if let Some(shown) = line.strip_prefix("Usage: ") {
            usage = Some(shown);
        } else if let Some(tip) = line.strip_prefix("tip: ") {
            hints.push(tip.to_owned());
        } else if !line.is_empty() && !line.starts_with("For more information") && usage.is_none() {
            error_lines.push(line);
        }
    }
    let words = usage.unwrap_or("phalanx").split_whitespace();
    let command: Vec<&str> = words.take_while(|word| !word.starts_with(['[', '<', '-'])).collect();
    hints.push(format!("see `{} --help`", command.join(" ")));
    let error = error_lines.join(" ");
    format!("{} ({})", error.strip_prefix("error: ").unwrap_or(&error), hints.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(words: &[&str], expected: &str) {
        let error = Cli::try_parse_from(words).unwrap_err();
        assert_eq!(one_line(&error.render().to_string()), expected);
    }

    #[test]
    fn a_wrong_command_line_is_one_line_with_a_hint() {
        check(
            &["phalanx", "queue", "info"],
            "the following required arguments were not provided: <NAME> (see `phalanx queue info --help`)",
        );
        check(
            &["phalanx", "queue", "create", "a", "--leese", "3s"],
            "unexpected argument '--leese' found (a similar argument exists: '--lease'; see `phalanx queue create --help`)",
        );
        check(
            &["phalanx", "send", "q", "--group"],
            "a value is required for '--group <KEY>' but none was supplied (see `phalanx --help`)",
        );
    }

    #[test]
    fn a_wrong_check_is_recognised_behind_the_options_that_all_commands_share() {
        let check = |line: &str| is_check(line.split(' ').map(str::to_owned));
        for line in [
            "check --wrong",
            "--servers x check --wrong",
            "-s x --timeout=0 check",
            "-ojson check",
            "--wrong check",
        ] {
            assert!(check(line), "{line}");
        }
        for line in ["send check --wrong", "--context check send", "-N check queue", "--servers"] {
            assert!(!check(line), "{line}");
        }
    }
}
