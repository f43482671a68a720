//! `/api/exchanges`.

use serde_json::{Value, json};

use super::call::Call;
use super::fields::{Fields, merged};
use super::rates::{INTERVAL_MIN, with_rate};
use super::reply::{ApiError, Reply, Result};
use crate::topology::records::Exchange;
use crate::topology::{ExchangeDeclaration, PolicyTarget, Session, without_line_ends};

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let sessions = call.sessions(path.first()).await?;
    match (call.method, path, sessions.as_slice()) {
        ("GET", [] | [_], _) => {
            let mut items = Vec::new();
            for session in &sessions {
                items.extend(
                    session.exchanges().list().await?.iter().map(|exchange| describe(session, exchange)),
                );
            }
            Ok(Reply::list(items))
        }
        ("GET", [_, name], [session]) => {
            Ok(Reply::Json(describe(session, &session.exchanges().get(name_in_path(name)).await?)))
        }
        ("PUT", [_, name], [session]) => {
            let name = &without_line_ends(name);
            let is_new = session.exchanges().get(name).await.is_err();
            declare(session, name_in_path(name), &call.fields()?).await?;
            Ok(Reply::stored(is_new))
        }
        ("DELETE", [_, name], [session]) => {
            let name = &without_line_ends(name);
            session.exchanges().check(name_in_path(name)).await?;
            session.exchanges().delete(name, call.flag("if-unused")).await?;
            Ok(Reply::NoContent)
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// Paths have a name for the default exchange.
pub(super) fn name_in_path(segment: &str) -> &str {
    if segment == "amq.default" { "" } else { segment }
}

pub(super) async fn declare(session: &Session, name: &str, fields: &Fields) -> Result<()> {
    let declaration = ExchangeDeclaration {
        kind: fields.text("type")?.unwrap_or("direct"),
        durable: fields.flag("durable")?.unwrap_or(false),
        auto_delete: fields.flag("auto_delete")?.unwrap_or(false),
        internal: fields.flag("internal")?.unwrap_or(false),
        arguments: &fields.table("arguments")?,
    };
    Ok(session.exchanges().declare(name, declaration).await?)
}

/// The members that a file of definitions has.
pub(super) fn definition(session: &Session, exchange: &Exchange) -> Value {
    merged(json!(Exchange { is_redeclared: false, ..exchange.clone() }), json!({ "vhost": session.vhost() }))
}

fn describe(session: &Session, exchange: &Exchange) -> Value {
    let policy = session.policies().name_for(&exchange.name, PolicyTarget::Exchange, false);
    let traffic = session.exchanges().traffic(&exchange.name, INTERVAL_MIN);
    let stats: Value = ["publish_in", "publish_out"].into_iter().zip(traffic).flat_map(with_rate).collect();
    merged(definition(session, exchange), json!({ "policy": policy, "message_stats": stats }))
}
