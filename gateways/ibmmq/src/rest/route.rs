//! Maps the method and path of a request to an operation.

use http::Method;
use percent_encoding::percent_decode_str;

use crate::errors::{Error, Reason};
use crate::message::Version;

pub(super) struct Route {
    pub(super) version: Version,
    pub(super) operation: Operation,
    /// Empty for the resource `login`, like `object`.
    pub(super) queue_manager: String,
    /// The name of a queue, or a topic string.
    pub(super) object: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Login,
    User,
    Logout,
    Put,
    Publish,
    Get,
    Browse,
    List,
}

impl Operation {
    /// The operation's label in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::User => "user",
            Self::Logout => "logout",
            Self::Put => "put",
            Self::Publish => "publish",
            Self::Get => "get",
            Self::Browse => "browse",
            Self::List => "list",
        }
    }
}

impl Route {
    pub(super) fn parse(method: &Method, path: &str) -> Result<Self, Error> {
        let unknown = || {
            Reason::UnknownResource.because(format!(
                "There is no '{path}'. Phalanx has 'login' and 'messaging' under /ibmmq/rest/v1 to v3."
            ))
        };
        let segments: Vec<&str> = path.trim_matches('/').split('/').collect();
        let (version, resource) = match segments.as_slice() {
            ["ibmmq", "rest", "v1", resource @ ..] => (Version::V1, resource),
            ["ibmmq", "rest", "v2", resource @ ..] => (Version::V2, resource),
            ["ibmmq", "rest", "v3", resource @ ..] => (Version::V3, resource),
            _ => return Err(unknown()),
        };
        let (queue_manager, kind, object, leaf) = match resource {
            ["login"] => ("", "", String::new(), "login"),
            ["messaging", "qmgr", name, kind @ ("queue" | "topic"), object @ .., leaf] => {
                (*name, *kind, object.join("/"), *leaf)
            }
            _ => return Err(unknown()),
        };
        let methods: &[(&str, Operation)] = match (kind, leaf) {
            ("", _) => &[("POST", Operation::Login), ("GET", Operation::User), ("DELETE", Operation::Logout)],
            _ if object.is_empty() => return Err(unknown()),
            ("queue", "message") => {
                &[("POST", Operation::Put), ("GET", Operation::Browse), ("DELETE", Operation::Get)]
            }
            ("queue", "messagelist") => &[("GET", Operation::List)],
            ("topic", "message") if version != Version::V1 => &[("POST", Operation::Publish)],
            _ => return Err(unknown()),
        };
        let Some(&(_, operation)) = methods.iter().find(|(name, _)| method == name) else {
            let names: Vec<&str> = methods.iter().map(|(name, _)| *name).collect();
            return Err(Reason::MethodNotAllowed.because(format!("'{path}' takes {}.", names.join(", "))));
        };
        Ok(Self { version, operation, queue_manager: decode(queue_manager)?, object: decode(&object)? })
    }
}

fn decode(segment: &str) -> Result<String, Error> {
    let decoded = percent_decode_str(segment).decode_utf8();
    Ok(decoded.map_err(|_| Reason::Invalid.because(format!("'{segment}' is not UTF-8.")))?.into_owned())
}
