//! What a gateway tells an operator before the feature level rises (ADR 0087).

use futures::future::BoxFuture;
use phalanx_client::Error;
use phalanx_levels::Feature;

/// What [`Gateway::preview_upgrade`](crate::Gateway::preview_upgrade) returns.
pub type UpgradePreview = BoxFuture<'static, Result<Vec<UpgradeNote>, Error>>;

/// An upgrade from a cluster's feature level to the highest that all its nodes support. The two may be equal.
#[derive(Clone, Copy, Debug)]
pub struct LevelStep {
    /// The level before the upgrade.
    pub from: u32,
    /// The level after it.
    pub to: u32,
}

/// What an upgrade means for one object.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UpgradeNote {
    /// The object's kind and name, such as `topic clicks`.
    pub object: String,
    /// A human-readable explanation, without the name of the object.
    pub text: String,
    /// Nothing changes: a stored setting stays without effect until its owner sets it again.
    pub is_dormant: bool,
    /// Older nodes would delete or refuse messages, so the level must not be raised.
    pub is_blocking: bool,
}

impl LevelStep {
    /// Whether the cluster gets this feature by the step.
    #[must_use]
    pub fn reaches(self, feature: Feature) -> bool {
        !feature.is_in(self.from) && feature.is_in(self.to)
    }
}

impl UpgradeNote {
    /// The object behaves differently afterwards.
    #[must_use]
    pub fn change(object: &str, text: &str) -> Self {
        Self { object: object.to_owned(), text: text.to_owned(), is_dormant: false, is_blocking: false }
    }

    /// A change that an upgrade must not make.
    #[must_use]
    pub fn blocking(object: &str, text: &str) -> Self {
        Self { is_blocking: true, ..Self::change(object, text) }
    }

    /// `until` says what gives the setting its effect, such as "it is set again".
    #[must_use]
    pub fn dormant(object: &str, setting: &str, until: &str) -> Self {
        let text = format!("{setting} stays without effect until {until}");
        Self { object: object.to_owned(), text, is_dormant: true, is_blocking: false }
    }
}
