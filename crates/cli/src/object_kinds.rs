//! Resolves the kinds of objects that a command refers to, across all protocols that have them.

use futures::stream::{self, StreamExt as _};
use phalanx_client::Client;
use phalanx_formats::format::listed;
use phalanx_gateway::Protocol;
use phalanx_gateway::objects::{
    Detail, Kind, Object, ObjectError, ObjectId, Objects, PAGE_OBJECTS_MAX, Query, Section,
};
use phalanx_host::PROTOCOLS;
use phalanx_proto::secrets::mask_url;

use crate::resources::kind_path;
use crate::terminal::output::{EXIT_FAILED, EXIT_UNKNOWN, Failure};

/// Kinds that are listed at the same time.
const CONCURRENT_LISTS_MAX: usize = 8;

/// Some kinds, each with its protocol.
pub struct Kinds(pub Vec<(&'static Protocol, &'static Kind)>);

/// The objects of several kinds, kind by kind.
#[derive(Default)]
pub struct Listing {
    pub objects: Vec<Object>,
    /// Why objects may be missing.
    pub gaps: Vec<String>,
    /// Whether a kind has more objects than were asked for.
    pub has_more: bool,
    /// Why no kind at all could be listed: the gateways are off, or the caller lacks permission.
    pub refusal: Option<ObjectError>,
}

impl Kinds {
    /// All kinds for which `is_wanted` is true.
    pub fn matching(is_wanted: impl Fn(&Kind) -> bool) -> Self {
        Self(PROTOCOLS.kinds().filter(|(_, kind)| is_wanted(kind)).collect())
    }

    /// Reads `topic`, `topics` or `kafka.topic`.
    pub fn parse(text: &str, protocol: Option<&str>) -> Result<Self, Failure> {
        let text = text.to_lowercase();
        let (prefix, name) =
            text.split_once('.').map_or((None, text.as_str()), |(prefix, name)| (Some(prefix), name));
        let mut kinds = Self::matching(|kind| is_called(kind, name));
        for wanted in prefix.iter().chain(&protocol) {
            kinds.0.retain(|(known, _)| {
                [known.name, known.system].iter().any(|name| name.eq_ignore_ascii_case(wanted))
            });
        }
        if kinds.0.is_empty() {
            let of = protocol.map(|name| format!(" of {name}")).unwrap_or_default();
            return Err(Failure::usage(format!(
                "{text} is not a kind{of} (`phalanx object kinds` lists them)"
            )));
        }
        Ok(kinds)
    }

    /// Asks for at most `count_max` objects of each kind, whichever the `query` names.
    pub async fn list(&self, client: &Client, query: &Query, count_max: usize) -> Listing {
        let objects = &Objects::new(client.clone());
        let lists = self.0.iter().map(|&(protocol, kind)| async move {
            let mut query = query.clone();
            kind.name.clone_into(&mut query.kind);
            (protocol, objects.list_all(protocol.name, &query, count_max).await)
        });
        let mut responses = stream::iter(lists).buffered(CONCURRENT_LISTS_MAX);
        let mut listing = Listing::default();
        let mut refusals = Vec::new();
        while let Some((protocol, response)) = responses.next().await {
            match response {
                Ok(page) => {
                    listing.objects.extend(page.objects);
                    listing.gaps.extend(page.gaps);
                    listing.has_more |= page.next.is_some();
                }
                Err(error @ (ObjectError::NotServed(_) | ObjectError::Denied(_))) => refusals.push(error),
                Err(error) => listing.gaps.push(format!("the objects of {}: {error}", protocol.system)),
            }
        }
        listing.gaps.sort();
        listing.gaps.dedup();
        if refusals.len() == self.0.len() {
            listing.refusal = refusals.into_iter().max_by_key(informativeness);
        }
        listing
    }

    /// The one object with this name in the client's namespace, or else with this URL, ARN or path.
    pub async fn describe(&self, client: &Client, name: &str) -> Result<Detail, ObjectError> {
        let objects = Objects::new(client.clone());
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for (protocol, kind) in &self.0 {
            match objects.describe(&ObjectId::new(protocol.name, kind.name, client.namespace(), name)).await {
                Ok(detail) => found.push(detail),
                Err(error) => errors.push(error),
            }
        }
        if found.len() == 1 {
            return Ok(found.remove(0));
        }
        let mut ids: Vec<_> = found.into_iter().map(|detail| detail.object.id).collect();
        if ids.is_empty() {
            let query = Query::new("").with_search(search_text(name));
            let candidates = self.list(client, &query, PAGE_OBJECTS_MAX).await.objects.into_iter();
            ids.extend(candidates.filter(|one| is_known_as(one, name, client.namespace())).map(|one| one.id));
        }
        match &ids[..] {
            [] => Err(errors
                .into_iter()
                .max_by_key(informativeness)
                .unwrap_or_else(|| ObjectError::NotFound(name.to_owned()))),
            [id] => objects.describe(id).await,
            _ => Err(ObjectError::Conflict(format!(
                "{name} matches {}: pass one of them, with its kind, to `phalanx object`",
                listed(ids.iter().map(title))
            ))),
        }
    }
}

/// Whether a word is the name of a kind, or its plural.
pub fn is_called(kind: &Kind, word: &str) -> bool {
    let word = word.replace('_', "-");
    let singulars = [("", ""), ("s", ""), ("es", ""), ("ies", "y")];
    singulars.iter().any(|(plural, singular)| {
        word.strip_suffix(plural).is_some_and(|stem| format!("{stem}{singular}") == kind.name)
    })
}

/// The text to search for. For a URL that is its path, because clients know a node by many host names.
pub fn search_text(text: &str) -> &str {
    let text = text.trim();
    let path = text.split_once("://").and_then(|(_, rest)| rest.split_once('/'));
    path.map(|(_, path)| path.trim_end_matches('/')).filter(|path| !path.is_empty()).unwrap_or(text)
}

/// Such as `kafka.topic clicks`.
pub fn title(id: &ObjectId) -> String {
    // A subscription of SNS is named after its URL, and the output of `apply` ends up in logs.
    format!("{} {}", kind_path(&id.protocol, &id.kind), mask_url(&id.name))
}

/// Converts the error of a read-only request.
pub fn failure(error: ObjectError) -> Failure {
    Failure::new(error.to_string())
}

/// Converts the error of a change, whose outcome is unknown if the response was lost.
pub fn change_failure(error: ObjectError) -> Failure {
    let exit_code = if matches!(error, ObjectError::Unavailable(_)) { EXIT_UNKNOWN } else { EXIT_FAILED };
    Failure { exit_code, ..failure(error) }
}

/// Ranks errors by how informative they are, to choose among those of several protocols.
fn informativeness(error: &ObjectError) -> u8 {
    match error {
        ObjectError::NotServed(_) => 0,
        ObjectError::Invalid(_) => 1,
        ObjectError::NotFound(_) => 2,
        ObjectError::Denied(_) | ObjectError::Conflict(_) | ObjectError::Unavailable(_) => 3,
    }
}

/// Whether `text` is an alias of `object`. A plain name must never resolve to another namespace, because the
/// command may delete what it finds. Only the names of connections are unique across a cluster.
fn is_known_as(object: &Object, text: &str, namespace: &str) -> bool {
    let id = &object.id;
    let kind = PROTOCOLS.named(&id.protocol).and_then(|protocol| protocol.kind(&id.kind));
    if id.name == text && kind.is_some_and(|kind| kind.section == Section::Connections) {
        return true;
    }
    let wanted = search_text(text);
    let says_where = wanted.contains([':', '/']) && !id.name.eq_ignore_ascii_case(wanted);
    (id.namespace == namespace || says_where)
        && object.aliases.iter().any(|alias| search_text(alias).trim_start_matches('/') == wanted)
}
