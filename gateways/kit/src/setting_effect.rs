//! What a setting of the original system does here. Each gateway has a table of these, by which it checks
//! requests, and from which its page of the manual is made.

/// The effect of an argument, attribute or setting that clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingEffect {
    /// The same as in the original.
    AsInOriginal,
    /// It has its effect, but for this.
    Different(&'static str),
    /// The original does not have it. It does this.
    Own(&'static str),
    /// It is kept and read back, and changes nothing for messages, for this reason.
    Irrelevant(&'static str),
    /// Only its default is taken, for this reason.
    Refused(&'static str),
}

impl SettingEffect {
    /// The effect as the manual words it. `original` names the other system.
    #[must_use]
    pub fn text(self, original: &str) -> String {
        match self {
            Self::AsInOriginal => format!("as in {original}"),
            Self::Different(how) => format!("as in {original}, but {how}"),
            Self::Own(what) => what.to_owned(),
            Self::Irrelevant(why) => format!("only kept: {why}"),
            Self::Refused(why) => format!("refused: {why}"),
        }
    }
}
