//! Converts declarations between `phalanx.v1` and the catalog (ADR 0096).

use phalanx_levels::Traits;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{Annotations, CreateQueue, Declaration};
use phalanx_state_machine::recogniser::is_of_older_gateway;
use tonic::Status;

use crate::status;

/// Longest name of a gateway or of a kind, bytes.
const WORD_BYTES_MAX: usize = 64;

/// What a row is, as clients read it.
#[must_use]
pub fn declaration_to_proto(entry: &QueueEntry) -> v1::Declaration {
    match &entry.declaration {
        Some(declared) => v1::Declaration {
            gateway: declared.gateway.clone(),
            kind: declared.kind.clone(),
            traits: declared.traits().names(),
            is_recognised: false,
        },
        None => v1::Declaration { traits: entry.traits().names(), is_recognised: true, ..Default::default() },
    }
}

/// The declaration that a creation stores. `None`: the object is to be recognised.
pub(super) fn declaration_from_proto(
    declared: Option<&v1::Declaration>,
    create: &CreateQueue,
    annotations: &Annotations,
) -> Result<Option<Declaration>, Status> {
    let Some(v1::Declaration { gateway, kind, traits, is_recognised }) = declared else {
        let is_native = !is_of_older_gateway(&create.name, &create.settings, annotations);
        return Ok(is_native.then(Declaration::default));
    };
    if *is_recognised {
        return Ok(None);
    }
    for (field, word) in [("declaration.gateway", gateway), ("declaration.kind", kind)] {
        if word.len() > WORD_BYTES_MAX || word.contains(char::is_control) {
            let why = format!("must have at most {WORD_BYTES_MAX} bytes, and no control character");
            return Err(status::invalid(field, why));
        }
    }
    let known = |all: Traits, name: &String| {
        let why =
            || format!("has \"{:.WORD_BYTES_MAX$}\", which is no trait", name.escape_debug().to_string());
        all.with_named(name).ok_or_else(|| status::invalid("declaration.traits", why()))
    };
    let trait_bits = traits.iter().try_fold(Traits::default(), known)?.bits();
    Ok(Some(Declaration { gateway: gateway.clone(), kind: kind.clone(), trait_bits }))
}
