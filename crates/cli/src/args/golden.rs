//! Commands and options are only ever added, so that existing scripts keep working.
//!
//! `tests/golden/command-line.txt` lists them. After an addition, run `PHALANX_GOLDEN=add cargo test -p
//! phalanx-cli golden`, which adds lines and never drops one. The flag of a setting needs no line if it is
//! derived from the setting's API name, because the API's golden file protects that name.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Command, CommandFactory as _};
use phalanx_formats::settings::SETTINGS;

use super::Cli;

/// Adds a line for the command and for each of its options, with all their names.
fn collect(command: &Command, path: &str, lines: &mut BTreeSet<String>) {
    lines.insert(path.to_owned());
    for option in command.get_arguments() {
        let aliases = option.get_all_aliases().unwrap_or_default();
        let long = option.get_long().into_iter().chain(aliases);
        lines.extend(long.map(|name| format!("{path} --{name}")));
        lines.extend(option.get_short().map(|letter| format!("{path} -{letter}")));
    }
    for below in command.get_subcommands() {
        collect(below, &format!("{path} {}", below.get_name()), lines);
    }
}

#[test]
fn golden_command_line_keeps_every_command_and_option() {
    let mut lines = BTreeSet::new();
    collect(&Cli::command(), "phalanx", &mut lines);
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden/command-line.txt");
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let golden: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    let gone: Vec<_> = golden.difference(&lines).collect();
    assert!(gone.is_empty(), "scripts may use these, which are gone: {gone:?}");
    if std::env::var_os("PHALANX_GOLDEN").is_some_and(|value| value == "add") {
        let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(&path, text).unwrap();
    } else {
        let is_of_setting = |line: &str| {
            let flag = line.rsplit_once(" --").unwrap_or_default().1;
            let is_about_settings = ["queue", "subscription", "topic"].iter().any(|noun| {
                ["create", "update"].iter().any(|verb| line.starts_with(&format!("phalanx {noun} {verb} ")))
            });
            (is_about_settings || line.starts_with("phalanx policy put "))
                && SETTINGS.iter().any(|setting| setting.key.replace('_', "-") == flag)
        };
        let new: Vec<_> = lines.difference(&golden).filter(|line| !is_of_setting(line)).collect();
        assert!(new.is_empty(), "not in {} (PHALANX_GOLDEN=add adds them): {new:?}", path.display());
    }
}
