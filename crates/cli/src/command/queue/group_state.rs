//! `phalanx queue group-keys` and `group-state`.

use phalanx_client::Admin;
use phalanx_formats::escape::escape;
use serde_json::{Value, json};

use crate::args::CommonArgs;
use crate::terminal::messages::print::text_or_base64;
use crate::terminal::output::{self, Outcome, show, table};

const PAGE_KEYS: u32 = 1_000;

/// Runs `phalanx queue group-keys`.
pub async fn keys(admin: &Admin, name: &str, count: usize, common: &CommonArgs) -> Outcome {
    let mut keys = Vec::new();
    let mut token = None;
    loop {
        let (page, next) = admin.group_keys_page(name, PAGE_KEYS, token, None).await?;
        keys.extend(page);
        token = next;
        if token.is_none() || keys.len() > count {
            break;
        }
    }
    if keys.len() > count {
        output::note("there are more keys: raise --count");
    }
    keys.truncate(count);
    let rows: Vec<_> = keys.iter().map(|key| with_bytes(json!({}), "key", key)).collect();
    show(common.output, &json!({ "queue": name, "groups": rows }), || {
        table(&["group"], keys.iter().map(|key| vec![escape(key, false)]).collect())
    })
}

/// Runs `phalanx queue group-state`.
pub async fn state(admin: &Admin, name: &str, key: String, common: &CommonArgs) -> Outcome {
    let found = admin.group_state(name, key.clone()).await?;
    let holder = found.holder.map(|id| id.to_string());
    let document = with_bytes(json!({ "queue": name, "key": key, "holder": holder }), "state", &found.state);
    show(common.output, &document, || {
        let row = vec![key.clone(), holder.clone().unwrap_or_default(), escape(&found.state, false)];
        table(&["group", "holder", "state"], vec![row])
    })
}

fn with_bytes(mut document: Value, name: &str, bytes: &[u8]) -> Value {
    if let Some(object) = document.as_object_mut() {
        text_or_base64(object, name, bytes);
    }
    document
}
