//! The fields for the settings of a queue, a subscription or a policy.

use maud::{Markup, html};
use phalanx_client::{AppliedPolicy, QueueSettings};

use crate::html::command::ShellCommand;
use crate::html::text::escape;
use crate::settings::{COMMON_COUNT, Setting, inherited, own_text};
use crate::web::error::{PageError, PageResult};
use crate::web::request::PageRequest;

/// A form for some settings, which begins with their `current` values.
pub struct SettingsForm<'a> {
    pub request: &'a PageRequest,
    pub settings: Vec<&'static Setting>,
    pub current: &'a QueueSettings,
    /// For a queue that exists: its `current` values include those of these policies, and the defaults.
    pub policies: Option<&'a [AppliedPolicy]>,
}

impl SettingsForm<'_> {
    /// `first` is the flag of a setting that goes to the front, and gets the focus.
    pub fn fields(&self, first: Option<&str>) -> Markup {
        let mut settings = self.settings.clone();
        settings.sort_by_key(|setting| Some(setting.flag) != first);
        let (common, rare) = settings.split_at(COMMON_COUNT);
        let has_rare = rare.iter().any(|setting| !self.text(setting).is_empty());
        html! {
            div.fields { @for setting in common { (self.field(setting, Some(setting.flag) == first)) } }
            details open[has_rare] {
                summary { "More settings" }
                div.fields { @for setting in rare { (self.field(setting, false)) } }
            }
            p.quiet {
                "An empty field follows a policy, or else the default. Write times like 30s, 5m or 7d."
            }
            @if self.policies.is_some() {
                p #estimate.quiet {
                    @if self.changed().any(|(setting, text)| text.is_empty() && setting.unset.is_none()) {
                        "The command differs in one point: it gives a cleared setting its default, also "
                        "under a policy."
                    }
                }
            }
        }
    }

    /// The current settings with what was typed.
    pub fn read(&self) -> PageResult<QueueSettings> {
        let mut settings = self.current.clone();
        for (setting, text) in self.changed() {
            let written = (setting.write)(&mut settings, &text);
            written.map_err(|why| PageError::Input(format!("{}: {why}.", setting.label)))?;
        }
        // The default of the grace depends on these two. The one in force must not become the queue's own.
        let kind = |settings: &QueueSettings| (settings.single_active, settings.auto_delete);
        let has_no_grace = self.request.params.typed("reconnect-grace").is_empty();
        if has_no_grace && kind(&settings) != kind(self.current) {
            settings.resume = None;
        }
        Ok(settings)
    }

    /// Adds a flag for each setting that was changed.
    pub fn add_changes(&self, command: ShellCommand) -> ShellCommand {
        self.changed().fold(command, |command, (setting, text)| {
            let unset = setting.unset.unwrap_or(setting.default);
            command.option_even_empty(
                setting.flag,
                &normal_text(setting, if text.is_empty() { unset } else { &text }),
            )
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
        match self.policies {
            Some(policies) => own_text(setting, self.current, policies),
            None => (setting.read)(self.current),
        }
    }

    fn field(&self, setting: &Setting, has_focus: bool) -> Markup {
        let (text, (inherited, policy)) =
            (self.text(setting), inherited(setting, self.policies.unwrap_or_default()));
        let origin = policy.map_or_else(String::new, |policy| format!(" (policy {})", policy.name));
        let placeholder = escape(format!("{inherited}{origin}").as_bytes(), false);
        html! {
            label {
                (setting.label)
                @if setting.choices.is_empty() {
                    input name=(setting.flag) value=(text) placeholder=(placeholder) autofocus[has_focus]
                        autocapitalize="none";
                } @else {
                    select name=(setting.flag) {
                        option value="" { (placeholder) }
                        @for choice in setting.choices { option selected[*choice == text] { (choice) } }
                    }
                }
            }
        }
    }
}

/// What was typed, as the command line takes it.
fn normal_text(setting: &Setting, text: &str) -> String {
    let mut settings = QueueSettings::default();
    let read = (setting.write)(&mut settings, text).map(|()| (setting.read)(&settings));
    let text = read.ok().filter(|read| !read.is_empty()).unwrap_or_else(|| text.to_owned());
    let is_count = text.chars().all(|c| c.is_ascii_digit() || c == ',');
    if is_count { text.replace(',', "") } else { text }
}
