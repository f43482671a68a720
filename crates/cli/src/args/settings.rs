//! Flags for the settings of queues, subscriptions and topics, generated from the table of settings.

use std::marker::PhantomData;

use clap::builder::{EnumValueParser, TypedValueParser as _, ValueParser};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, value_parser};
use phalanx_client::Extended;
use phalanx_formats::overflow::WhenFull;
use phalanx_formats::parse;
use phalanx_formats::settings::{Kind, Setting, SettingsType, Value, settings_of};

/// The flags that were given for settings of type `S`. `None` switches a setting off.
#[derive(Clone, Debug)]
pub struct SettingsArgs<S> {
    given: Vec<(&'static Setting, Option<Value>)>,
    of: PhantomData<S>,
}

impl<S: SettingsType> SettingsArgs<S> {
    /// Returns `settings` with the given flags applied. Settings without a flag keep their values.
    pub fn applied_to(&self, mut settings: Extended<S>) -> Extended<S> {
        for (setting, value) in &self.given {
            setting.set(&mut settings, value.clone());
        }
        settings
    }
}

impl<S: SettingsType> Args for SettingsArgs<S> {
    fn augment_args(command: Command) -> Command {
        let mut settings: Vec<&'static Setting> = settings_of::<S>().collect();
        // clap lists headings in the order in which they first appear.
        settings.sort_by_key(|setting| setting.category);
        command.args(settings.into_iter().map(|setting| flag(setting).help(setting.help::<S>())))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: SettingsType> FromArgMatches for SettingsArgs<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |setting: &'static Setting| {
            matches.get_one::<Option<Value>>(setting.key).map(|value| (setting, value.clone()))
        };
        Ok(Self { given: settings_of::<S>().filter_map(given).collect(), of: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.given.extend(Self::from_arg_matches(matches)?.given);
        Ok(())
    }
}

fn flag(setting: &Setting) -> Arg {
    type Parse = fn(&str) -> Result<Option<Value>, String>;
    let parsed_by = |parse: Parse| ValueParser::new(parse);
    let (value_name, parser): (&'static str, ValueParser) = match setting.kind {
        Kind::Count => ("N", value_parser!(u64).map(|count| Some(Value::Count(count))).into()),
        Kind::SmallCount => {
            ("N", value_parser!(u32).range(1..).map(|count| Some(Value::Count(count.into()))).into())
        }
        Kind::Size => ("BYTES", parsed_by(|text| Ok(Some(Value::Size(parse::bytes(text)?))))),
        Kind::Span => ("DURATION", parsed_by(|text| Ok(Some(Value::Span(parse::duration_ms(text)?))))),
        Kind::Switch => {
            ("BOOL", clap::builder::BoolValueParser::new().map(|is_on| Some(Value::Switch(is_on))).into())
        }
        Kind::Name(placeholder) | Kind::Condition(placeholder) => {
            (placeholder, parsed_by(|text| Ok(Some(Value::Text(text.to_owned())))))
        }
        Kind::Backoff => ("BACKOFF", parsed_by(|text| Ok(parse::backoff(text)?.map(Value::Backoff)))),
        Kind::Reasons => ("REASONS", parsed_by(|text| Ok(Some(Value::Reasons(text.parse()?))))),
        Kind::Overflow => {
            ("POLICY", EnumValueParser::<WhenFull>::new().map(|word| Some(Value::Overflow(word))).into())
        }
    };
    let flag = Arg::new(setting.key).long(setting.flag).aliases(setting.alias).short(setting.short);
    let flag = flag.value_name(value_name).value_parser(parser).help_heading(setting.category.title());
    if setting.kind == Kind::Switch { flag.num_args(0..=1).default_missing_value("true") } else { flag }
}
