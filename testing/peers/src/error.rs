//! Errors of a comparison, and what they mean for it.

use std::path::{Path, PathBuf};

/// Why a run could not start, or ended early.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This system cannot run on this machine. `message` names what to install or build.
    #[error("{system} cannot be run here: {message}")]
    CannotRun {
        /// Name of the system.
        system: String,
        /// What is missing.
        message: String,
    },
    /// A system did not do what a run needs. The results of the run are discarded.
    #[error(transparent)]
    Failed(#[from] phalanx_bench::Error),
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// Path of the file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// The run was interrupted, and its processes have been ended.
    #[error("interrupted")]
    Interrupted,
}

impl Error {
    /// A request to a system failed.
    pub fn failed(what: &str, why: impl std::fmt::Display) -> Self {
        phalanx_bench::Error::failed(what, why).into()
    }

    /// Something is missing that a system needs.
    pub fn cannot_run(system: &str, message: impl Into<String>) -> Self {
        Self::CannotRun { system: system.to_owned(), message: message.into() }
    }

    /// Adds the path to an I/O error, for `map_err`.
    pub fn file(path: &Path) -> impl FnOnce(std::io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::File { path, source }
    }
}

impl From<phalanx_client::Error> for Error {
    fn from(error: phalanx_client::Error) -> Self {
        Self::failed("phalanx", error)
    }
}
