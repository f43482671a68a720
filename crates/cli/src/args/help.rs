//! Lists the commands of `phalanx --help` under headings.
//!
//! clap supports headings for options, but not for subcommands. So clap renders the commands of each heading
//! as a list of their own, and these lists become part of the help template. The names, descriptions and
//! aliases all come from the parser; only the grouping is defined here.

use clap::Command;

use super::HELP_WIDTH_MAX;

/// Heading of the options that all commands share.
pub(super) const GLOBAL_OPTIONS: &str = "Global options";

/// The command that clap adds automatically, but only when it starts to parse.
const HELP_COMMAND: &str = "help";

/// Each heading with its commands, in display order.
const COMMANDS_BY_HEADING: &[(&str, &[&str])] = &[
    ("Run Phalanx", &["dev", "server", "demo", "bench"]),
    ("Send and receive messages", &["send", "receive", "consume", "subscribe", "request", "reply"]),
    (
        "Manage queues and topics",
        &["queue", "topic", "subscription", "binding", "schedule", "policy", "record", "namespace"],
    ),
    ("Manage the objects of gateways", &["group", "exchange", "connection", "channel", "session", "object"]),
    ("Monitor and troubleshoot", &["status", "check", "top", "console", "find", "books"]),
    ("Apply, export and migrate", &["apply", "export", "import", "migrate"]),
    ("Operate and secure a cluster", &["cluster", "backup", "access", "audit", "cert"]),
    (
        "Set up the command line",
        &["context", "login", "logout", "completions", "man", "version", HELP_COMMAND],
    ),
];

/// Gives `root` a help text that lists its commands under headings. Parsing is not affected.
pub fn with_command_headings(root: Command) -> Command {
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (heading, names) in COMMANDS_BY_HEADING {
        template.push_str(&format!("{heading}:\n{}\n", render_commands(&root, names)));
    }
    template.push_str(GLOBAL_OPTIONS);
    template.push_str(":\n{options}{after-help}");
    root.help_template(template)
}

/// Renders the named commands of `root` the way that clap lists subcommands, with a final newline.
fn render_commands(root: &Command, names: &[&str]) -> String {
    let mut list = Command::new("list")
        .max_term_width(HELP_WIDTH_MAX)
        .disable_help_subcommand(true)
        .help_template("{subcommands}");
    for (position, &name) in names.iter().enumerate() {
        let command = if name == HELP_COMMAND {
            Command::new(HELP_COMMAND).about("Print this help, or the help of a command")
        } else {
            root.find_subcommand(name).expect("a test checks that every listed command exists").clone()
        };
        list = list.subcommand(command.display_order(position));
    }
    list.render_help().to_string()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    /// A command with more options than this must put some of them under headings.
    const OPTIONS_WITHOUT_HEADING_MAX: usize = 7;

    fn help_of(words: &[&str]) -> String {
        let error = with_command_headings(Cli::command()).try_get_matches_from(words).unwrap_err();
        error.render().to_string()
    }

    #[test]
    fn every_command_is_under_exactly_one_heading() {
        let mut root = Cli::command();
        root.build();
        let mut commands: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        commands.sort_unstable();
        let mut listed: Vec<&str> =
            COMMANDS_BY_HEADING.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        listed.sort_unstable();
        assert_eq!(listed, commands);
    }

    #[test]
    fn the_help_lists_each_command_below_its_heading() {
        for words in [&["phalanx"][..], &["phalanx", "-h"], &["phalanx", "--help"], &["phalanx", "help"]] {
            let help = help_of(words);
            for (heading, names) in COMMANDS_BY_HEADING {
                let title = format!("{heading}:\n");
                let section = help.split("\n\n").find(|section| section.starts_with(&title));
                let section = section.unwrap_or_else(|| panic!("no {heading} in {help}"));
                for name in *names {
                    assert!(section.contains(&format!("\n  {name} ")), "no {name} in {section}");
                }
            }
            assert!(help.contains("Global options:\n  -s, --servers"), "{help}");
        }
    }

    #[test]
    fn the_help_of_a_command_has_its_own_options_first_and_the_global_ones_last() {
        let help = help_of(&["phalanx", "queue", "create", "--help"]);
        let headings = ["\nOptions:\n", "\nSize limits:\n", "\nGlobal options:\n"];
        let positions = headings.map(|heading| help.find(heading).unwrap_or_else(|| panic!("{help}")));
        assert!(positions.is_sorted(), "{help}");
    }

    #[test]
    fn the_settings_of_gateways_come_after_all_others_and_name_their_gateway() {
        let commands = ["queue", "subscription", "topic"].map(|noun| [[noun, "create"], [noun, "update"]]);
        for [noun, verb] in commands.into_iter().flatten().chain([["policy", "put"]]) {
            let help = help_of(&["phalanx", noun, verb, "--help"]);
            let mut headings = help.lines().filter(|line| line.ends_with(':') && !line.starts_with(' '));
            assert_eq!(headings.nth_back(1), Some("Set by gateways:"), "{help}");
            assert!(help.split_once("Set by gateways:").unwrap().1.contains("Service Bus: "), "{help}");
        }
    }

    #[test]
    fn commands_with_many_options_have_them_under_headings() {
        let root = Cli::command();
        let mut pending = vec![&root];
        while let Some(command) = pending.pop() {
            let options = command.get_arguments().filter(|argument| !argument.is_positional());
            let count = options.filter(|option| option.get_help_heading().is_none()).count();
            assert!(count <= OPTIONS_WITHOUT_HEADING_MAX, "{command} has {count} options without a heading");
            pending.extend(command.get_subcommands());
        }
    }
}
