//! The effect that a setting of the original system has in Phalanx. Each gateway has a table of these, which
//! validates requests and generates its page of the manual.

/// The effect of an argument, attribute or setting that clients may send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingEffect {
    /// The setting has the same effect as in the original system.
    AsInOriginal,
    /// The setting takes effect, with this difference.
    Different(&'static str),
    /// The original does not have it. It does this.
    Own(&'static str),
    /// The setting is stored and can be read back, but does not affect messages, for this reason.
    Irrelevant(&'static str),
    /// Only the setting's default is accepted, for this reason.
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
