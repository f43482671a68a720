//! Maps an HTTP request to its RPC method.

use crate::methods::{self, Method};

pub(crate) struct Route {
    http_method: &'static str,
    /// The field of the request that gets the resource name in the path.
    pub(super) name_field: &'static str,
    pattern: String,
    suffix: &'static str,
    /// The field that gets the body. `None`: the body is the whole request.
    pub(super) body_field: Option<&'static str>,
}

pub(crate) struct Matched {
    pub(crate) method: &'static Method,
    pub(super) route: &'static Route,
    /// The resource name as it appears in the path, still percent-encoded.
    pub(super) name: String,
}

pub(crate) fn find(http_method: &str, path: &str) -> Option<Matched> {
    let path = path.strip_prefix("/v1/")?;
    methods::all().iter().find_map(|method| {
        let route = method.route.as_ref().filter(|route| route.http_method == http_method)?;
        Some(Matched { method, route, name: route.name_in(path)?.to_owned() })
    })
}

impl Route {
    /// Reads `METHOD FIELD=PATTERN [SUFFIX [BODY_FIELD]]`, which stands for the path
    /// `/v1/{FIELD=projects/*PATTERN}SUFFIX` in the notation of `google.api.http`.
    pub(crate) fn parse(text: &'static str) -> Self {
        let mut words = text.split([' ', '=']);
        Self {
            http_method: words.next().unwrap_or_default(),
            name_field: words.next().unwrap_or_default(),
            pattern: format!("projects/*{}", words.next().unwrap_or_default()),
            suffix: words.next().unwrap_or_default(),
            body_field: words.next(),
        }
    }

    fn name_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        let name = path.strip_suffix(self.suffix)?;
        // In the last segment, a colon begins the suffix of another route. Projects may have one.
        if self.suffix.is_empty() && name.rsplit('/').next()?.contains(':') {
            return None;
        }
        let mut segments = name.split('/');
        let matches = |wanted| segments.next().is_some_and(|segment| wanted == "*" || wanted == segment);
        (self.pattern.split('/').all(matches) && segments.next().is_none()).then_some(name)
    }
}
