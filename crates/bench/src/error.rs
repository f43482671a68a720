//! The error of a load.

/// A system did not do what a load needs. The results of the load are discarded.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
}

impl Error {
    /// A request to a system failed.
    pub fn failed(what: &str, why: impl std::fmt::Display) -> Self {
        Self { message: format!("{what}: {why}") }
    }
}

impl From<phalanx_client::Error> for Error {
    fn from(error: phalanx_client::Error) -> Self {
        Self::failed("phalanx", error)
    }
}
