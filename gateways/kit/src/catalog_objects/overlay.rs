//! Overlays: native settings that operators have given an object, and that its protocol cannot express.

use phalanx_client::Annotations;
use phalanx_formats::annotations::DeclaredAnnotations;
use phalanx_formats::settings::{SETTINGS, Setting, SettingValues, Value};
use phalanx_objects::{ObjectError, PlannedRow, Spec, Stored};
use serde::Deserialize as _;
use serde::de::DeserializeSeed as _;
use serde_json::{Value as Json, json};

/// The key of a spec that has the overlay.
pub const OVERLAY_KEY: &str = "phalanx";
const ANNOTATIONS: &str = "annotations";

/// The native settings of an object. In a file it has the keys of a native queue, and an empty string stands
/// for Phalanx's default.
#[derive(Default)]
pub struct Overlay {
    settings: Vec<(&'static Setting, Option<Value>)>,
    /// `None`: they stay, since other programs may have set them.
    annotations: Option<DeclaredAnnotations>,
}

impl Overlay {
    /// What leads from `implied` to `actual`, and the annotations whose keys have none of `own_prefixes`.
    #[must_use]
    pub fn between(
        implied: &SettingValues,
        actual: &SettingValues,
        annotations: &Annotations,
        own_prefixes: &[&str],
    ) -> Self {
        let mut settings = Vec::new();
        for setting in SETTINGS {
            let in_force = |values: &SettingValues| {
                values.get(setting.key).cloned().or_else(|| setting.default_beside(actual))
            };
            if in_force(implied) != in_force(actual) {
                settings.push((setting, in_force(actual)));
            }
        }
        let mut others = annotations.clone();
        others.retain(|key, _| !is_own(key, own_prefixes));
        Self { settings, annotations: DeclaredAnnotations::of(&others) }
    }

    /// `has` says which settings the object has.
    ///
    /// # Errors
    /// [`ObjectError::Invalid`], with the key.
    pub fn parse(json: &Json, has: fn(&Setting) -> bool) -> Result<Self, ObjectError> {
        let table = json.as_object();
        let table = table.ok_or_else(|| ObjectError::Invalid(format!("{OVERLAY_KEY} must be a table")))?;
        let mut overlay = Self::default();
        for (key, value) in table {
            let invalid =
                |why: &dyn std::fmt::Display| ObjectError::Invalid(format!("{OVERLAY_KEY}.{key}: {why}"));
            match SETTINGS.iter().find(|setting| setting.key == key && has(setting)) {
                Some(setting) if value == "" => overlay.settings.push((setting, None)),
                Some(setting) => {
                    let value = setting.kind.deserialize(value).map_err(|error| invalid(&error))?;
                    overlay.settings.push((setting, value));
                }
                None if key == ANNOTATIONS => {
                    let annotations = DeclaredAnnotations::deserialize(value);
                    overlay.annotations = Some(annotations.map_err(|error| invalid(&error))?);
                }
                None => return Err(invalid(&"there is no such setting")),
            }
        }
        Ok(overlay)
    }

    /// `None`: it is empty.
    #[must_use]
    pub fn to_json(&self) -> Option<Json> {
        let mut table = Spec::new();
        for (setting, value) in &self.settings {
            table.insert(setting.key.to_owned(), value.as_ref().map_or(json!(""), |value| json!(value)));
        }
        if let Some(annotations) = &self.annotations {
            table.insert(ANNOTATIONS.to_owned(), json!(annotations));
        }
        (!table.is_empty()).then(|| table.into())
    }

    /// The gateway's own annotations stay as they are.
    pub fn apply_to(
        &self,
        settings: &mut SettingValues,
        annotations: &mut Annotations,
        own_prefixes: &[&str],
    ) {
        for (setting, value) in &self.settings {
            settings.set(setting.key, value.clone());
        }
        if let Some(DeclaredAnnotations(declared)) = &self.annotations {
            annotations.retain(|key, _| is_own(key, own_prefixes));
            annotations.extend(declared.clone().into_iter().filter(|(key, _)| !is_own(key, own_prefixes)));
        }
    }

    /// The writes of a native object. A new one is created with the `implied` settings and gets the overlay
    /// afterwards, so both must fit a quota.
    #[must_use]
    pub fn planned_rows(&self, stored: Stored, mut implied: SettingValues, is_new: bool) -> Vec<PlannedRow> {
        let mut rows = Vec::new();
        if is_new {
            rows.push(PlannedRow::new(stored.clone(), &implied.to(), false));
        }
        if !is_new || !self.settings.is_empty() {
            self.apply_to(&mut implied, &mut Annotations::new(), &[]);
            rows.push(PlannedRow::new(stored, &implied.to(), true));
        }
        rows
    }

    pub(super) fn settings(&self) -> impl Iterator<Item = &'static Setting> {
        self.settings.iter().map(|(setting, _)| *setting)
    }

    pub(super) fn own_annotation(&self, own_prefixes: &[&str]) -> Option<&str> {
        self.annotations.as_ref()?.0.keys().map(String::as_str).find(|key| is_own(key, own_prefixes))
    }
}

fn is_own(key: &str, own_prefixes: &[&str]) -> bool {
    own_prefixes.iter().any(|prefix| key.starts_with(prefix))
}
