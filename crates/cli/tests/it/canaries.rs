//! The released binary contains none of the bugs that are planted to test the checkers.

use std::path::PathBuf;

use memchr::memmem;
use phalanx_canary::Canary;

/// A string that every build contains. It shows that the search works.
const SERVICE: &str = "phalanx.v1.Messages";

/// The binary of this build, or the one that `PHALANX_BINARY` names.
fn binary() -> PathBuf {
    let named = std::env::var_os("PHALANX_BINARY").map(PathBuf::from);
    named.unwrap_or_else(|| PathBuf::from(env!("CARGO_BIN_EXE_phalanx")))
}

#[test]
fn no_planted_bug_is_in_the_binary() {
    let path = binary();
    let bytes = std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    // The names of the canaries and the string above are searched in the same way.
    let holds = |text: &str| memmem::find(&bytes, text.as_bytes()).is_some();
    assert!(holds(SERVICE), "{} does not even hold {SERVICE:?}", path.display());
    for canary in Canary::ALL {
        assert!(!holds(canary.name()), "{} holds the canary {}", path.display(), canary.name());
    }
}
