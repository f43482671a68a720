//! All attributes of queues, topics and subscriptions, each classified as imported, reported or irrelevant.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use super::syntax::Parameter;
use super::{Kind, has_word, is_object_name};
use crate::limits::PRIORITY_MAX;

const NUMBER_MAX: u64 = 999_999_999;
/// `AMQ ` and `CSQ ` in hex: the queue manager has made this id up, so no program depends on it.
const GENERATED_ID_PREFIXES: [&str; 2] = ["414D5120", "C3E2D840"];

/// The attributes that have an effect, and their values.
const TAKEN: &[(&str, Form)] = &[
    ("BOQNAME", Form::Name),
    ("BOTHRESH", Form::Number(NUMBER_MAX, "")),
    ("CAPEXPRY", Form::Number(NUMBER_MAX, "NOLIMIT ASPARENT")),
    ("DEFPRTY", Form::Number(PRIORITY_MAX as u64, "ASPARENT")),
    ("DESCR", Form::Comment),
    ("DEST", Form::Name),
    ("DESTCLAS", Form::Word("PROVIDED MANAGED")),
    ("DESTQMGR", Form::Name),
    ("MAXDEPTH", Form::Number(NUMBER_MAX, "")),
    ("MAXMSGL", Form::Number(NUMBER_MAX, "")),
    ("MSGDLVSQ", Form::Word("PRIORITY FIFO")),
    ("SELECTOR", Form::Text),
    ("SHARE", Form::Word("YES NO")),
    ("TARGET", Form::Name),
    ("TARGTYPE", Form::Word("QUEUE TOPIC")),
    ("TOPICOBJ", Form::Name),
    ("TOPICSTR", Form::Text),
    ("USAGE", Form::Word("NORMAL XMITQ")),
    ("WSCHEMA", Form::Word("TOPIC CHAR")),
];

const USE_RULES: &str = "deny it with an access rule";
const NO_CLUSTERS: &str = "Phalanx joins no cluster of queue managers";

/// Attributes that Phalanx lacks: the values that ask for nothing, and what is said of any other.
const UNSUPPORTED: &[(&str, &str, &str)] = &[
    ("CLUSNL", "", NO_CLUSTERS),
    ("CLUSTER", "", NO_CLUSTERS),
    ("CUSTOM", "", "only CAPEXPRY alone is read there"),
    ("DEFSOPT", "SHARED", "only NOSHARE makes a queue exclusive"),
    ("DESTCORL", "", "publications keep their correlation id"),
    ("DURSUB", "YES ASPARENT", "whoever may subscribe may do so durably"),
    ("EXPIRY", "UNLIMITED", "the subscription stays until it is deleted"),
    ("GET", "ENABLED", USE_RULES),
    ("MCAST", "DISABLED ASPARENT", "there is no multicast"),
    ("PUB", "ENABLED ASPARENT", USE_RULES),
    ("PUBPRTY", "ASPUB", "publications keep their priority"),
    ("PUT", "ENABLED", USE_RULES),
    ("REQONLY", "NO", "every publication is delivered"),
    ("STREAMQ", "", "no copies are made; use a topic with two subscriptions"),
    ("SUB", "ENABLED ASPARENT", USE_RULES),
    ("SUBLEVEL", "1", "no subscription intercepts publications"),
    ("TRIGGER", "NO", "Phalanx starts no programs"),
    ("USERDATA", "", "nothing is added to publications"),
    ("WILDCARD", "PASSTHRU", "wildcards match every topic"),
];

/// Storage, monitoring, defaults of MQI calls, details of what is reported above, and options of commands.
static IGNORED: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    "ACCTQ ALTDATE ALTTIME CFSTRUCT CLCHNAME CLROUTE CLWLPRTY CLWLRANK CLWLUSEQ CMDSCOPE COMMINFO CRDATE \
     CRTIME CURDEPTH DEFBIND DEFPRESP DEFPSIST DEFREADA DEFTYPE DISTL DURABLE FORCE HARDENBO IMGRCOVQ \
     INDXTYPE INITQ LIKE MAXFSIZE MDURMDL MNDURMDL MONQ NOHARDENBO NOREPLACE NPMCLASS NPMSGDLV OTELPCTL \
     OTELTRAC PMSGDLV PROCESS PROPCTL PROXYSUB PSPROP PUBACCT PUBAPPID PUBSCOPE QDEPTHHI QDEPTHLO QDPHIEV \
     QDPLOEV QDPMAXEV QSGDISP QSVCIEV QSVCINT REP REPLACE RETINTVL RNAME RQMNAME SCOPE SELTYPE STATQ \
     STGCLASS STRMQOS SUBID SUBSCOPE SUBTYPE SUBUSER TRIGDATA TRIGDPTH TRIGMPRI TRIGTYPE TYPE USEDLQ VARUSER \
     XMITQ"
        .split(' ')
        .collect()
});

pub(super) enum Treatment {
    Keep(&'static str, String),
    Ignore,
    Unknown,
}

#[derive(Clone, Copy)]
enum Form {
    /// Up to a maximum, or one of some words.
    Number(u64, &'static str),
    Word(&'static str),
    /// The name of an object, or blank.
    Name,
    Text,
    Comment,
}

pub(super) fn read(parameter: &Parameter) -> Result<Treatment, String> {
    let (keyword, value) = match (parameter.keyword.as_str(), parameter.value.as_deref()) {
        ("TARGQ", value) => ("TARGET", value),
        (flag @ ("SHARE" | "TRIGGER"), None) => (flag, Some("YES")),
        ("NOSHARE", None) => ("SHARE", Some("NO")),
        ("NOTRIGGER", None) => ("TRIGGER", Some("NO")),
        ("CUSTOM", Some(text)) if custom_expiry(text).is_some() => ("CAPEXPRY", custom_expiry(text)),
        other => other,
    };
    let value = value.ok_or_else(|| format!("{keyword} needs a value in parentheses"));
    if let Some((name, form)) = TAKEN.iter().find(|(name, _)| *name == keyword) {
        let value = value?;
        let checked = form.check(value).map_err(|wanted| format!("{keyword}({value}) must be {wanted}"))?;
        return Ok(Treatment::Keep(name, checked));
    }
    Ok(match UNSUPPORTED.iter().find(|(name, ..)| *name == keyword) {
        Some((name, ..)) => Treatment::Keep(name, value?.to_owned()),
        None if IGNORED.contains(keyword) => Treatment::Ignore,
        None => Treatment::Unknown,
    })
}

/// Older queue managers have `CAPEXPRY` only inside `CUSTOM`.
fn custom_expiry(custom: &str) -> Option<&str> {
    custom.trim().strip_prefix("CAPEXPRY(")?.strip_suffix(')').filter(|value| !value.contains(')'))
}

pub(super) fn why_unsupported(kind: Kind, name: &str, value: &str) -> Option<&'static str> {
    let (neutral, why) = match name {
        "CAPEXPRY" | "DEFPRTY" if kind != Kind::Local => ("0 NOLIMIT ASPARENT", "only local queues have it"),
        "DESTQMGR" => ("", "DEST is taken to be in this namespace"),
        "DESTCORL" if value.trim_matches('0').is_empty() => return None,
        "DESTCORL" if GENERATED_ID_PREFIXES.iter().any(|prefix| value.starts_with(prefix)) => return None,
        _ => UNSUPPORTED.iter().find(|entry| entry.0 == name).map(|&(_, neutral, why)| (neutral, why))?,
    };
    (!value.is_empty() && !neutral.split(' ').any(|word| word.eq_ignore_ascii_case(value))).then_some(why)
}

impl Form {
    /// The error says what the value must be.
    fn check(self, value: &str) -> Result<String, String> {
        let folded = value.to_ascii_uppercase();
        match self {
            Self::Number(_, words) | Self::Word(words) if has_word(words, &folded) => Ok(folded),
            Self::Number(max, _) if value.parse().is_ok_and(|number: u64| number <= max) => Ok(folded),
            Self::Number(max, _) => Err(format!("0 to {max}")),
            Self::Word(words) => Err(words.replace(' ', " or ")),
            Self::Name if !value.is_empty() && !is_object_name(value) => Err("a valid name".to_owned()),
            Self::Text if value.contains(char::REPLACEMENT_CHARACTER) => Err("saved as UTF-8".to_owned()),
            Self::Name | Self::Text | Self::Comment => Ok(value.to_owned()),
        }
    }
}
