//! Objects as `--output json` shows them: plain values under the keys of their fields.

use phalanx_gateway::objects::{Detail, Edge, Field, Object, Outcome, Stored, Table, Value};
use serde_json::{Map, Value as Json, json};

use crate::terminal::messages::print::text_or_base64;

pub(super) fn object(object: &Object) -> Json {
    let trouble = object.trouble.as_ref().map(|one| json!({ "harm": one.harm.name(), "text": one.text }));
    json!({
        "protocol": object.id.protocol,
        "kind": object.id.kind,
        "namespace": object.id.namespace,
        "name": object.id.name,
        "aliases": object.aliases,
        "parent": object.parent,
        "stored": object.stored.iter().map(Stored::name).collect::<Vec<_>>(),
        "fields": fields(&object.fields),
        "trouble": trouble,
    })
}

pub(super) fn detail(detail: &Detail, children: &[Object]) -> Json {
    let mut json = object(&detail.object);
    json["facts"] = fields(&detail.facts);
    json["tables"] = detail.tables.iter().map(table).collect();
    json["edges"] = detail.edges.iter().map(edge).collect();
    json["children"] = children.iter().map(object).collect();
    json["actions"] = json!(detail.actions);
    json
}

pub(super) fn outcome(outcome: &Outcome, is_preview: bool) -> Json {
    json!({
        "dry_run": is_preview,
        "summary": outcome.summary,
        "tables": outcome.tables.iter().map(table).collect::<Json>(),
        "edges": outcome.edges.iter().map(edge).collect::<Json>(),
    })
}

fn table(table: &Table) -> Json {
    let rows: Json = table.rows.iter().map(|row| fields(row)).collect();
    json!({ "title": table.title, "rows": rows, "omitted": table.omitted })
}

fn edge(edge: &Edge) -> Json {
    let mut json = fields(&[Field::new("from", edge.from.clone()), Field::new("to", edge.to.clone())]);
    json["label"] = json!(edge.label);
    json["is_taken"] = json!(edge.is_taken);
    json
}

fn fields(fields: &[Field]) -> Json {
    let mut map = Map::new();
    for Field { key, value, .. } in fields {
        let json = match value {
            Value::Unknown | Value::Empty => Json::Null,
            Value::Text(text) => json!(text),
            Value::Count(number) | Value::Bytes(number) | Value::Duration(number) | Value::Time(number) => {
                json!(number)
            }
            Value::Rate(rate) => json!(rate),
            Value::Flag(flag) => json!(flag),
            Value::Trend(samples) => json!(samples),
            Value::Object(id) => json!(id.name),
            Value::Stored(stored) => json!(stored.name()),
            Value::Data(bytes) => {
                text_or_base64(&mut map, key, bytes);
                continue;
            }
        };
        map.insert(key.clone(), json);
    }
    map.into()
}
