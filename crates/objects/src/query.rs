//! Paginated listing of objects, sorted by namespace and name.

use serde::{Deserialize, Serialize};

use crate::{Object, ObjectId, Stored};

/// Default number of objects in a page.
pub const PAGE_OBJECTS_DEFAULT: usize = 100;
/// Maximum number of objects in a page, whatever the query asks for.
pub const PAGE_OBJECTS_MAX: usize = 1000;

/// Which objects of one kind to list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Query {
    /// A [`Kind::name`](crate::Kind::name).
    pub kind: String,
    /// Namespace to list; `None`: all that the caller may see.
    pub namespace: Option<String>,
    /// Case-insensitive substring of the name or of an alias. Empty matches all.
    pub search: String,
    /// Selects the children of this object.
    pub parent: Option<ObjectId>,
    /// Selects the objects that have this resource in [`Object::stored`].
    pub stored: Option<Stored>,
    /// Selects the objects that have an [`Object::trouble`].
    pub only_trouble: bool,
    /// The [`Page::next`] of the previous page.
    pub after: Option<String>,
    /// Page size, from 1 to [`PAGE_OBJECTS_MAX`].
    pub limit: usize,
}

impl Query {
    /// The first page of all objects of a kind.
    #[must_use]
    pub fn new(kind: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            namespace: None,
            search: String::new(),
            parent: None,
            stored: None,
            only_trouble: false,
            after: None,
            limit: PAGE_OBJECTS_DEFAULT,
        }
    }

    /// Sets [`Self::namespace`].
    #[must_use]
    pub fn with_namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }

    /// Sets [`Self::search`].
    #[must_use]
    pub fn with_search(mut self, search: impl Into<String>) -> Self {
        self.search = search.into();
        self
    }

    /// Sets [`Self::parent`].
    #[must_use]
    pub fn with_parent(mut self, parent: ObjectId) -> Self {
        self.parent = Some(parent);
        self
    }

    /// Sets [`Self::stored`].
    #[must_use]
    pub fn with_stored(mut self, stored: Stored) -> Self {
        self.stored = Some(stored);
        self
    }

    /// Sets [`Self::only_trouble`].
    #[must_use]
    pub fn with_only_trouble(mut self, only_trouble: bool) -> Self {
        self.only_trouble = only_trouble;
        self
    }

    /// Sets [`Self::limit`].
    #[must_use]
    pub fn with_limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }

    /// Whether the object meets all conditions except [`Self::only_trouble`], which can be expensive to
    /// evaluate.
    #[must_use]
    pub fn matches(&self, object: &Object) -> bool {
        // A namespace has no slash.
        let after = self.after.as_ref().and_then(|after| after.split_once('/'));
        self.namespace.as_ref().is_none_or(|namespace| *namespace == object.id.namespace)
            && after.is_none_or(|after| position(object) > after)
            && (self.parent.is_none() || self.parent == object.parent)
            && self.stored.as_ref().is_none_or(|stored| object.stored.contains(stored))
            && self.is_found(object)
    }

    /// Filters, sorts and truncates `objects` to one page. Fill in expensive fields afterwards; but if the
    /// query has [`Self::only_trouble`], fill in [`Object::trouble`] first.
    #[must_use]
    pub fn page(&self, objects: impl IntoIterator<Item = Object>) -> Page {
        self.page_of(&mut objects.into_iter())
    }

    fn page_of(&self, objects: &mut dyn Iterator<Item = Object>) -> Page {
        let is_wanted =
            |object: &Object| (!self.only_trouble || object.trouble.is_some()) && self.matches(object);
        let mut page = Page::new(objects.filter(is_wanted).collect());
        page.sort_and_cut(self.limit);
        page
    }

    fn is_found(&self, object: &Object) -> bool {
        let search = self.search.trim().to_lowercase();
        let mut names = std::iter::once(&object.id.name).chain(&object.aliases);
        search.is_empty() || names.any(|name| name.to_lowercase().contains(&search))
    }
}

/// One page of a list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Page {
    /// The objects, sorted by namespace and name.
    pub objects: Vec<Object>,
    /// The [`Query::after`] of the next page. `None`: this is the last.
    pub next: Option<String>,
    /// Why objects may be missing, such as a node that did not respond.
    pub gaps: Vec<String>,
}

impl Page {
    /// A last page without gaps.
    #[must_use]
    pub fn new(objects: Vec<Object>) -> Self {
        Self { objects, next: None, gaps: Vec::new() }
    }

    /// Adds to [`Self::gaps`].
    #[must_use]
    pub fn with_gap(mut self, gap: impl Into<String>) -> Self {
        self.gaps.push(gap.into());
        self
    }

    pub(crate) fn sort_and_cut(&mut self, limit: usize) {
        self.objects.sort_by(|left, right| position(left).cmp(&position(right)));
        self.objects.dedup_by(|later, earlier| later.id == earlier.id);
        self.truncate(limit.clamp(1, PAGE_OBJECTS_MAX));
    }

    /// Leaves all but `count` objects to the next page.
    pub(crate) fn truncate(&mut self, count: usize) {
        if self.objects.len() > count {
            self.objects.truncate(count);
            self.next = self.objects.last().map(|last| format!("{}/{}", last.id.namespace, last.id.name));
        }
    }
}

pub(crate) fn position(object: &Object) -> (&str, &str) {
    (&object.id.namespace, &object.id.name)
}
