//! Parses every option of every command, because clap detects some definition errors only when it parses a
//! value.

use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _, Parser as _};

use super::{Cli, TopicCommand};

/// Sample values. Every value parser accepts at least one of them.
const SAMPLES: [&str; 10] =
    ["1", "16", "1h", "a=b", "none", "send", "expired", "earliest", "127.0.0.1", "123456789012"];

/// The words that give an argument a valid value.
fn words(argument: &Arg) -> Vec<String> {
    let long = argument.get_long().map(|name| format!("--{name}"));
    let flag = long.or(argument.get_short().map(|letter| format!("-{letter}")));
    if !argument.get_action().takes_values() {
        return Vec::from_iter(flag);
    }
    let alone =
        Command::new("alone").arg(Arg::new("value").value_parser(argument.get_value_parser().clone()));
    let listed = argument.get_possible_values();
    let mut values = listed.iter().map(|one| one.get_name().to_owned()).chain(SAMPLES.map(str::to_owned));
    let value = values.find(|value| alone.clone().try_get_matches_from(["alone", value.as_str()]).is_ok());
    let value = value.unwrap_or_else(|| panic!("no sample fits {}", argument.get_id()));
    vec![flag.map_or(value.clone(), |flag| format!("{flag}={value}"))]
}

/// Whether `line` parses. `false`: a required argument is missing, or arguments conflict.
fn parses(root: &mut Command, line: &[String]) -> bool {
    let parsed = root.try_get_matches_from_mut(line).and_then(|matches| Cli::from_arg_matches(&matches));
    let Err(error) = parsed else { return true };
    let expected = [ErrorKind::MissingRequiredArgument, ErrorKind::ArgumentConflict];
    assert!(expected.contains(&error.kind()), "{line:?}: {error}");
    false
}

/// The words of these arguments, of the required ones, and of the positional ones before them.
fn arguments_with(command: &Command, chosen: &[&Arg]) -> Vec<String> {
    let is_needed = |one: &&Arg| {
        one.is_required_set()
            || chosen.iter().any(|other| {
                other.get_id() == one.get_id() || (one.is_positional() && one.get_index() < other.get_index())
            })
    };
    let mut needed: Vec<&Arg> = command.get_arguments().filter(is_needed).collect();
    needed.sort_by_key(|one| one.get_index());
    needed.into_iter().flat_map(words).collect()
}

fn check(root: &mut Command, command: &Command, path: &[String], globals: &[Vec<String>]) {
    for below in command.get_subcommands().filter(|below| below.get_name() != "help") {
        let mut path = path.to_vec();
        path.push(below.get_name().to_owned());
        check(root, below, &path, globals);
    }
    if command.is_subcommand_required_set() {
        return;
    }
    let is_built_in =
        |one: &Arg| ["help", "version"].contains(&one.get_id().as_str()) && !one.get_action().takes_values();
    let arguments: Vec<&Arg> = command.get_arguments().filter(|one| !is_built_in(one)).collect();
    for &argument in &arguments {
        // Some options need another one.
        let line = std::iter::once(argument)
            .chain(arguments.iter().copied())
            .map(|other| [path.to_vec(), arguments_with(command, &[argument, other])].concat())
            .find(|line| parses(root, line))
            .unwrap_or_else(|| panic!("{path:?} never takes {}", argument.get_id()));
        if argument.is_global_set() {
            continue;
        }
        for globals in globals {
            let line = [&line[..1], globals.as_slice(), &line[1..]].concat();
            assert!(parses(root, &line), "{line:?}");
        }
    }
}

#[test]
fn every_option_of_every_command_parses_alone_and_with_the_global_ones() {
    let mut root = Cli::command();
    root.build();
    let globals_but = |ids: &[&str]| -> Vec<String> {
        let globals = root.get_arguments().filter(|one| one.is_global_set());
        globals.filter(|one| !ids.contains(&one.get_id().as_str())).flat_map(words).collect()
    };
    let globals = [globals_but(&["token_file"]), globals_but(&["user", "password_file"])];
    check(&mut Cli::command(), &root, &["phalanx".to_owned()], &globals);
}

/// If the two options have the same type, clap does not panic: each silently gets the other's value.
#[test]
fn no_option_has_the_id_of_a_global_one() {
    let root = Cli::command();
    let mut pending = vec![(&root, Vec::<&clap::Id>::new())];
    while let Some((command, mut globals)) = pending.pop() {
        for one in command.get_arguments().filter(|one| one.get_long() != Some("tls-key")) {
            assert!(!globals.contains(&one.get_id()), "{command}: {}", one.get_id());
        }
        globals.extend(command.get_arguments().filter(|one| one.is_global_set()).map(Arg::get_id));
        pending.extend(command.get_subcommands().map(|below| (below, globals.clone())));
    }
}

#[test]
fn topic_search_tells_the_key_of_a_record_from_that_of_a_certificate() {
    for (line, of_record, of_certificate) in [
        ("phalanx topic search t --key ann", Some("ann"), None),
        ("phalanx --key ops.key topic search t", None, Some("ops.key")),
        ("phalanx --key ops.key topic search t --key ann", Some("ann"), Some("ops.key")),
        ("phalanx topic search t --tls-key ops.key --key ann", Some("ann"), Some("ops.key")),
    ] {
        let cli = Cli::try_parse_from(line.split(' ')).unwrap();
        let super::Command::Topic(TopicCommand::Search(args)) = cli.command else { panic!("{line}") };
        assert_eq!(args.key.as_deref(), of_record, "{line}");
        assert_eq!(cli.common.key, of_certificate.map(std::path::PathBuf::from), "{line}");
    }
}
