//! An entity as a request or a file describes it, and the checks that need no cluster.

use phalanx_client::Annotations;
use phalanx_gateway_amqp10_kit::stored_names::DEAD_LETTER_SUFFIX;

use super::table::{MESSAGE_MAX_KIB, Property, READ_ONLY};
use super::{AuthorizationRule, Entity, EntityKind, PROPERTIES, Properties, Tier};
use crate::Error;
use crate::address::{EntityPath, strip_segment};

/// Longest name in Phalanx, bytes.
pub(super) const NAME_BYTES_MAX: usize = 255;
const STANDARD_MESSAGE_KIB: u64 = 256;
const STANDARD_PARTITION_COUNT: u64 = 16;
/// A larger size is that of all partitions together.
const STANDARD_PARTITION_MAX_MIB: u64 = 5 * 1024;

#[derive(Clone)]
pub(crate) struct Definition {
    pub(crate) kind: EntityKind,
    pub(crate) path: EntityPath,
    /// `None` keeps those that it has, and so does `filter`.
    pub(crate) authorization_rules: Option<Vec<AuthorizationRule>>,
    pub(crate) filter: Option<String>,
    /// Annotations to add to the entity's existing ones.
    pub(crate) annotations: Annotations,
    /// An entity of a file may forward to one that is created after it, and may be half of an older pair.
    pub(crate) is_from_file: bool,
    /// Whether it means the entity in lower case, also if another object has the name as it is written.
    pub(crate) is_in_lower_case: bool,
    pub(super) values: Vec<(&'static Property, String)>,
}

impl Definition {
    pub(crate) fn new(kind: EntityKind, path: EntityPath) -> Self {
        Self {
            kind,
            path,
            authorization_rules: None,
            filter: None,
            annotations: Annotations::new(),
            is_from_file: false,
            is_in_lower_case: false,
            values: Vec::new(),
        }
    }

    /// The path that finds the entity.
    pub(crate) fn lookup_path(&self) -> EntityPath {
        if self.is_in_lower_case { self.path.to_lowercase() } else { self.path.clone() }
    }

    /// Sets a property by its name in any case. An empty text leaves it unset.
    pub(crate) fn set(&mut self, name: &str, text: &str) -> Result<(), Error> {
        if text.is_empty() || READ_ONLY.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        let known = PROPERTIES.iter().find(|property| property.name.eq_ignore_ascii_case(name));
        match known {
            Some(property) if property.kinds.contains(&self.kind) => {
                self.values.push((property, text.to_owned()));
                Ok(())
            }
            // It belongs to another kind of entity, and asks for nothing.
            Some(_) if text == "false" => Ok(()),
            _ => Err(Error::argument(format!("A {} has no property '{name:.64}'.", self.kind.noun()))),
        }
    }

    /// The properties that it names, with the defaults for the others. Their bounds are not checked.
    pub(crate) fn requested(&self) -> Result<Properties, Error> {
        self.applied_to(Properties::default())
    }

    /// The properties of a new entity, or of one that has `before`.
    pub(crate) fn properties(&self, tier: Tier, before: Option<&Properties>) -> Result<Properties, Error> {
        self.properties_over(Properties::default(), tier, before)
    }

    /// The properties after an update. Azure resets those that are left out, but an object of another
    /// protocol keeps its settings. The exception is `ForwardTo`, which clients can end in no other way.
    pub(super) fn updated_properties(&self, tier: Tier, entity: &Entity) -> Result<Properties, Error> {
        let before = &entity.properties;
        if entity.was_created_here() {
            return self.properties(tier, Some(before));
        }
        let unnamed = Properties {
            lock_duration: before.lock_duration,
            max_delivery_count: before.max_delivery_count,
            duplicate_detection_window: before.duplicate_detection_window,
            default_ttl: before.default_ttl,
            auto_delete_on_idle: before.auto_delete_on_idle,
            dead_letter_on_expiry: before.dead_letter_on_expiry,
            ..Properties::default()
        };
        self.properties_over(unnamed, tier, Some(before))
    }

    fn properties_over(
        &self,
        unnamed: Properties,
        tier: Tier,
        before: Option<&Properties>,
    ) -> Result<Properties, Error> {
        let mut initial = Properties::default();
        if tier == Tier::Standard {
            initial.max_message_size_kib = STANDARD_MESSAGE_KIB;
        }
        let earlier = before.unwrap_or(&initial);
        // An update replaces everything. Only what is fixed, and sizes, may be left out of it.
        let mut wanted = self.applied_to(Properties {
            max_size_mib: earlier.max_size_mib,
            max_message_size_kib: earlier.max_message_size_kib,
            requires_session: earlier.requires_session,
            requires_duplicate_detection: earlier.requires_duplicate_detection,
            enable_partitioning: earlier.enable_partitioning,
            ..unnamed
        })?;
        if tier == Tier::Standard {
            if wanted.max_message_size_kib != earlier.max_message_size_kib {
                return Err(Error::argument("'MaxMessageSizeInKilobytes' needs the gateway's tier premium."));
            }
            let is_resized = before.is_none() || wanted.max_size_mib != earlier.max_size_mib;
            if wanted.enable_partitioning && is_resized && wanted.max_size_mib <= STANDARD_PARTITION_MAX_MIB {
                wanted.max_size_mib *= STANDARD_PARTITION_COUNT;
            }
        }
        // Azure takes up to 102,400, so the bounds alone would not tell its users what is wrong.
        if wanted.max_message_size_kib > MESSAGE_MAX_KIB {
            return Err(Error::argument(format!(
                "'MaxMessageSizeInKilobytes' can be at most {MESSAGE_MAX_KIB} in Phalanx, which replicates a \
                 message in one piece. Store larger bodies elsewhere, and send a reference."
            )));
        }
        for property in PROPERTIES {
            // An object of another protocol may keep a value that could not be set here.
            if property.text(&wanted) == property.text(earlier) {
                continue;
            }
            if property.is_fixed && before.is_some() {
                return Err(self.unchangeable(property.name));
            }
            property.check_bounds(&mut wanted).map_err(Error::argument)?;
        }
        Ok(wanted)
    }

    /// Checks that a new entity can have this name, and that addresses will find it.
    pub(crate) fn check_name(&self) -> Result<(), Error> {
        let name = self.path.subscription.as_ref().unwrap_or(&self.path.name);
        let bytes_max = NAME_BYTES_MAX - DEAD_LETTER_SUFFIX.len();
        let why = if self.path.engine_name().len() > bytes_max {
            &format!("it may have {bytes_max} bytes, for a subscription together with its topic")
        } else if name.contains(['@', '?', '#', '*', '\\']) || name.contains(char::is_control) {
            "it must not contain @, ?, #, *, \\ or control characters"
        } else if name.starts_with(['$', '~']) || name.contains("/$") {
            "names that begin with $ or ~ are reserved"
        } else if name.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
            "neither it nor a part between slashes may be empty, '.' or '..'"
        } else if self.kind == EntityKind::Subscription && name.contains('/') {
            "that of a subscription has no slash"
        } else if strip_segment(name, "Subscriptions").is_some()
            || name.to_lowercase().contains("/subscriptions/")
        {
            "'Subscriptions' after a slash is reserved"
        } else {
            return Ok(());
        };
        Err(Error::argument(format!("The name '{name:.300}' is not valid: {why}.")))
    }

    /// The error for a property that cannot change. It uses Azure's wording, which alone tells a program that
    /// it must recreate the entity.
    fn unchangeable(&self, name: &str) -> Error {
        let kind = self.kind;
        let why = match name {
            "EnablePartitioning" => format!("Partitioning cannot be changed for {kind:?}."),
            _ => format!("The value for the {name} property of an existing {kind:?} cannot be changed."),
        };
        Error::argument(format!("{why} '{name}' is set at creation."))
    }

    fn applied_to(&self, mut properties: Properties) -> Result<Properties, Error> {
        for (property, text) in &self.values {
            property.set(&mut properties, text).map_err(Error::argument)?;
        }
        Ok(properties)
    }
}
