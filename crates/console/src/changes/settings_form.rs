//! The form fields for the settings of a queue, a subscription or a policy.

use maud::{Html, html};
use phalanx_client::{AppliedPolicy, Extended, QueueSettings};
use phalanx_formats::settings::{Category, Setting};

use crate::html::command::ShellCommand;
use crate::html::text::escape;
use crate::settings::{self, COMMON_COUNT, default_text, inherited, own_text};
use crate::web::error::{PageError, PageResult};
use crate::web::request::PageRequest;

/// A form for some settings, which begins with their `current` values.
pub struct SettingsForm<'a> {
    pub request: &'a PageRequest,
    pub settings: Vec<&'static Setting>,
    pub current: Extended<QueueSettings>,
    /// The policies that apply to an existing queue. Its `current` values include theirs, and the defaults.
    pub policies: Option<Vec<Extended<AppliedPolicy>>>,
}

impl SettingsForm<'_> {
    /// `first` is the flag of a setting that goes to the front, and gets the focus.
    pub fn fields(&self, first: Option<&str>) -> Html {
        let mut settings = self.settings.clone();
        settings.sort_by_key(|setting| Some(setting.flag) != first);
        let (common, rare) = settings.split_at(COMMON_COUNT);
        let has_rare = rare.iter().any(|setting| !self.text(setting).is_empty());
        let (of_gateways, rare): (Vec<&Setting>, Vec<_>) =
            rare.iter().partition(|one| one.gateways.is_some());
        let clears_to_default =
            self.changed().any(|(setting, text)| text.is_empty() && setting.off_text().is_none());
        html! {
            div.fields { @for setting in common { (self.field(setting, Some(setting.flag) == first)) } }
            details open[has_rare] {
                summary { "More settings" }
                div.fields { @for setting in rare { (self.field(setting, false)) } }
                p.quiet { (Category::Gateways.title()) }
                div.fields { @for setting in of_gateways { (self.field(setting, false)) } }
            }
            p.quiet {
                "An empty field follows a policy, or else the default. Write times like 30s, 5m or 7d."
            }
            @if self.policies.is_some() {
                p #estimate.quiet {
                    @if clears_to_default {
                        "The command differs in one point: it gives a cleared setting its default, also "
                        "under a policy."
                    }
                }
            }
        }
    }

    /// The current settings with what was typed.
    pub fn read(&self) -> PageResult<Extended<QueueSettings>> {
        let mut settings = self.current.clone();
        for (setting, text) in self.changed() {
            let value = setting.kind.parse(&text);
            let value = value.map_err(|why| PageError::Input(format!("{}: {why}.", setting.label)))?;
            setting.set(&mut settings, value);
        }
        for setting in &self.settings {
            // A default may depend on other settings. The one in force must not become the queue's own.
            let has_other_default = default_text(setting, &settings) != default_text(setting, &self.current);
            if has_other_default && self.request.params.typed(setting.flag).is_empty() {
                setting.set(&mut settings, None);
            }
        }
        Ok(settings)
    }

    /// Adds a flag for each setting that was changed.
    pub fn add_changes(&self, command: ShellCommand) -> ShellCommand {
        let wanted = self.read().unwrap_or_else(|_| self.current.clone());
        self.changed().fold(command, |command, (setting, text)| {
            let text = match setting.off_text() {
                _ if !text.is_empty() => text,
                Some(off) => off.to_owned(),
                None => default_text(setting, &wanted),
            };
            command.option_even_empty(setting.flag, &normal_text(setting, &text))
        })
    }

    /// Adds a flag for each setting that has a value.
    pub fn add_all(&self, command: ShellCommand) -> ShellCommand {
        let add = |command: ShellCommand, setting: &&Setting| {
            command.option(setting.flag, normal_text(setting, &self.text(setting)))
        };
        self.settings.iter().fold(command, add)
    }

    fn changed(&self) -> impl Iterator<Item = (&'static Setting, String)> {
        let all = self.settings.iter().map(|setting| (*setting, self.text(setting)));
        all.filter(|(setting, text)| text != self.initial(setting).trim())
    }

    fn text(&self, setting: &Setting) -> String {
        let typed = self.request.params.get(setting.flag).map(str::to_owned);
        typed.unwrap_or_else(|| self.initial(setting)).trim().to_owned()
    }

    fn initial(&self, setting: &Setting) -> String {
        match &self.policies {
            Some(policies) => own_text(setting, &self.current, policies),
            None => settings::text(setting, &self.current),
        }
    }

    fn field(&self, setting: &Setting, has_focus: bool) -> Html {
        let text = self.text(setting);
        let (inherited, policy) =
            inherited(setting, &self.current, self.policies.as_deref().unwrap_or_default());
        let origin = policy.map_or_else(String::new, |policy| format!(" (policy {})", policy.name));
        let placeholder = escape(format!("{inherited}{origin}").as_bytes(), false);
        html! {
            label {
                (setting.label)
                @if let Some(gateways) = setting.gateways { " (" (gateways) ")" }
                @if setting.kind.choices().is_empty() {
                    input name=(setting.flag) value=(text) placeholder=(placeholder) autofocus[has_focus]
                        autocapitalize="none";
                } @else {
                    select name=(setting.flag) {
                        option value="" { (placeholder) }
                        @for choice in setting.kind.choices() {
                            option selected[*choice == text] { (choice) }
                        }
                    }
                }
            }
        }
    }
}

/// What was typed, as the command line takes it.
fn normal_text(setting: &Setting, text: &str) -> String {
    setting.kind.parse(text).ok().flatten().map_or_else(|| text.to_owned(), |value| value.to_string())
}
