//! Runs the commands of an MQSC script against an in-memory queue manager, whose final state is imported.

mod attributes;
mod object;
mod syntax;

use std::collections::BTreeMap;

use phalanx_formats::document;

use crate::limits::{COMMANDS_MAX, NAME_BYTES_MAX};
use crate::{ImportReport, Problem};
pub(crate) use object::{IfExists, Kind, Object};
use syntax::Parameter;

/// Verbs that define nothing, with their abbreviations.
const OTHER_VERBS: &str = "ARCHIVE ARC BACKUP CLEAR DISPLAY DIS MOVE PING PURGE RECOVER REC REFRESH REF \
                           RESET RESOLVE RES RESUME RVERIFY REV START STA STOP SUSPEND";
/// Kinds of objects that run a queue manager.
const OTHER_KINDS: &str = "BUFFPOOL BP CFSTRUCT CHANNEL CHL COMMINFO LISTENER LSTR LOG MAXSMSGS MAXSM \
                           NAMELIST NL PROCESS PRO PSID SECURITY SEC SERVICE SMDS STGCLASS STC SYSTEM TRACE \
                           ARCHIVE";

/// The objects that MQSC scripts define.
#[derive(Default)]
pub struct Definitions {
    pub(crate) objects: BTreeMap<(Kind, String), Object>,
    /// `DEADQ` of the queue manager.
    pub(crate) dead_letter_queue: String,
    pub(crate) report: ImportReport,
}

impl Definitions {
    /// The queues and the topic of IBM's developer image. An import leaves those that exist as they are.
    #[must_use]
    pub fn of_developer_image() -> Self {
        let mut preset = Self::default().read(include_bytes!("developer.mqsc")).expect("the preset is valid");
        preset.objects.values_mut().for_each(|object| object.if_exists = IfExists::Keep);
        preset
    }

    /// Runs a script. Commands that fail are noted for the report of the import.
    ///
    /// # Errors
    /// If the file is no text, has no commands, or has too many.
    pub fn read(mut self, file: &[u8]) -> Result<Self, String> {
        let mut count = 0;
        for command in syntax::commands(&decode(file)?) {
            count += 1;
            if count > COMMANDS_MAX {
                return Err(format!("it has more than {COMMANDS_MAX} commands"));
            }
            let outcome = match command.parameters() {
                Ok(parameters) => self.run(command.line, &parameters),
                Err(why) => Err(why),
            };
            self.report.failed.extend(outcome.err().map(|message| Problem { line: command.line, message }));
        }
        if count == 0 { Err("it has no MQSC commands".to_owned()) } else { Ok(self) }
    }

    pub(crate) fn find(&self, kind: Kind, name: &str) -> Option<&Object> {
        self.objects.get(&(kind, name.to_owned()))
    }

    fn run(&mut self, line: usize, command: &[Parameter]) -> Result<(), String> {
        let Some((first, rest)) = command.split_first() else { return Ok(()) };
        // Otherwise a stray + behind a skipped command would hide the next one.
        if let Some(next) = rest.iter().find(|one| has_word("DEFINE DEF ALTER ALT", &one.keyword)) {
            return Err(format!("{} is inside this command: is there a + too many?", next.keyword));
        }
        let verb = match first.keyword.as_str() {
            "DEFINE" | "DEF" => "DEFINE",
            "ALTER" | "ALT" => "ALTER",
            "DELETE" | "DEL" => "DELETE",
            "SET" => "SET",
            // Reading goes on, since people join their scripts with `cat`.
            "END" | "EXIT" | "QUIT" => return Ok(()),
            other if has_word(OTHER_VERBS, other) => {
                self.report.skip(line, other, "it defines nothing");
                return Ok(());
            }
            other => return Err(format!("{other} is no command: does the line before it lack a +?")),
        };
        let (subject, parameters) = rest.split_first().ok_or_else(|| format!("{verb} names no object"))?;
        let Some(kind) = Kind::of_keyword(&subject.keyword) else {
            return self.run_other(line, verb, &subject.keyword, parameters);
        };
        let name = subject.value.as_deref().unwrap_or_default();
        let outcome = match verb {
            _ if !kind.allows_name(name) => Err("that is no valid name".to_owned()),
            "DEFINE" => self.define(line, kind, name, parameters),
            "ALTER" => self.alter(line, kind, name, parameters),
            "DELETE" => {
                self.objects.remove(&(kind, name.to_owned()));
                self.report.skip(line, verb, "an import deletes nothing from the cluster");
                Ok(())
            }
            _ => Err("use DEFINE or ALTER".to_owned()),
        };
        outcome.map_err(|why| format!("{}: {why}", kind.title(name)))
    }

    fn run_other(&mut self, line: usize, verb: &str, kind: &str, given: &[Parameter]) -> Result<(), String> {
        let why = match kind {
            "QMGR" => {
                if let Some(name) = value_of(given, "DEADQ") {
                    name.clone_into(&mut self.dead_letter_queue);
                    if given.len() == 1 {
                        return Ok(());
                    }
                }
                "only DEADQ is taken"
            }
            "AUTHINFO" | "AUTHREC" | "CHLAUTH" => "set users and rights with `phalanx access`",
            "POLICY" => return Err("POLICY: Phalanx does not sign or encrypt single messages".to_owned()),
            _ if has_word(OTHER_KINDS, kind) => "Phalanx has no such objects",
            _ => return Err(format!("{kind} is no kind of object")),
        };
        self.report.skip(line, &format!("{verb} {kind}"), why);
        Ok(())
    }

    fn define(&mut self, line: usize, kind: Kind, name: &str, given: &[Parameter]) -> Result<(), String> {
        let replaces = given.iter().any(|one| matches!(one.keyword.as_str(), "REPLACE" | "REP"));
        for &rival in kind.sharing_names() {
            let earlier = self.find(rival, name).filter(|earlier| earlier.if_exists != IfExists::Keep);
            match earlier.map(|earlier| earlier.line) {
                Some(line) if rival != kind => return Err(format!("line {line} has {}", rival.title(name))),
                Some(line) if !replaces => return Err(format!("line {line} has it already: add REPLACE")),
                _ => {}
            }
        }
        let model = match value_of(given, "LIKE").filter(|like| *like != kind.default_object()) {
            Some(like) => Some(self.find_model(kind, like)?),
            None => self.find(kind, kind.default_object()),
        };
        let mut object = model.cloned().unwrap_or_default();
        object.if_exists = if replaces { IfExists::Replace } else { IfExists::Fail };
        self.store(line, kind, name, object, given)
    }

    fn find_model(&self, kind: Kind, name: &str) -> Result<&Object, String> {
        let model = self.find(kind, name).filter(|model| model.if_exists != IfExists::Alter);
        model.ok_or_else(|| format!("LIKE({name}) is not defined earlier in the file"))
    }

    fn alter(&mut self, line: usize, kind: Kind, name: &str, given: &[Parameter]) -> Result<(), String> {
        let earlier = self.find(kind, name).cloned();
        let is_defined = earlier.as_ref().is_some_and(|object| object.if_exists != IfExists::Alter);
        let mut object = earlier.unwrap_or_default();
        object.if_exists = if is_defined || is_system(name) { IfExists::Replace } else { IfExists::Alter };
        self.store(line, kind, name, object, given)
    }

    fn store(
        &mut self,
        line: usize,
        kind: Kind,
        name: &str,
        mut object: Object,
        given: &[Parameter],
    ) -> Result<(), String> {
        object.line = line;
        let unknown = object.set(given)?;
        if !unknown.is_empty() && !is_system(name) {
            let message = format!("{}: unknown attributes: {}", kind.title(name), unknown.join(", "));
            self.report.warnings.push(Problem { line, message });
        }
        self.objects.insert((kind, name.to_owned()), object);
        Ok(())
    }
}

/// IBM's characters, and the hyphen. This also catches the placeholders of templates.
pub(crate) fn is_object_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._/%-".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Whether the queue manager has made the object for itself. Its subscriptions begin with its name.
pub(crate) fn is_system(name: &str) -> bool {
    name.starts_with("SYSTEM.") || name.contains(" SYSTEM.BROKER.")
}

/// Comments are often in an old code page. Such bytes become U+FFFD, which no attribute that counts may have.
fn decode(file: &[u8]) -> Result<String, String> {
    let text = document::decode(file).unwrap_or_else(|_| String::from_utf8_lossy(file).into_owned());
    if text.contains('\0') {
        return Err("it is no text: save it as UTF-8, or as UTF-16 with a byte order mark".to_owned());
    }
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn value_of<'a>(parameters: &'a [Parameter], keyword: &str) -> Option<&'a str> {
    parameters.iter().rfind(|one| one.keyword == keyword)?.value.as_deref()
}

fn has_word(list: &str, word: &str) -> bool {
    list.split_ascii_whitespace().any(|listed| listed == word)
}
