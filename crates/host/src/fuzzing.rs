//! Entry points for fuzzers and for the tests of `phalanx-decoders`.

use crate::Config;

/// A configuration file that is accepted satisfies every rule.
pub fn config_file(data: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(data) else { return false };
    let Ok(config) = Config::load(text, Vec::new()) else { return false };
    config.node.validate().unwrap_or_else(|why| panic!("accepted against the rules: {why}"));
    true
}
