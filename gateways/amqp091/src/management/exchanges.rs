//! `/api/exchanges`.

use serde_json::{Value, json};

use super::call::Call;
use super::fields::{Fields, merged};
use super::figures;
use super::reply::{ApiError, Reply, Result};
use crate::statistics::Subject;
use crate::topology::records::Exchange;
use crate::topology::{ExchangeDeclaration, PolicyTarget, Session, without_line_ends};

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let sessions = call.sessions(path.first()).await?;
    match (call.method, path, sessions.as_slice()) {
        ("GET", [] | [_], _) => {
            let mut exchanges = Vec::new();
            for session in &sessions {
                exchanges.extend(session.exchanges().list().await?.into_iter().map(|one| (session, one)));
            }
            Ok(Reply::list(describe_all(call, &exchanges).await))
        }
        ("GET", [_, name], [session]) => {
            let exchange = session.exchanges().get(name_in_path(name)).await?;
            Reply::first(describe_all(call, &[(session, exchange)]).await)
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

async fn describe_all(call: &Call<'_>, exchanges: &[(&Session, Exchange)]) -> Vec<Value> {
    let mut subjects = Vec::new();
    for (session, exchange) in exchanges {
        subjects.push(Subject::Exchange { host: session.vhost().to_owned(), name: exchange.name.clone() });
    }
    let counted = figures::read(call, &subjects).await;
    let described = exchanges.iter().zip(counted).map(|((session, exchange), counted)| {
        let policy = session.policies().name_for(&exchange.name, PolicyTarget::Exchange, false);
        let state = json!({ "policy": policy, "message_stats": figures::routing(&counted) });
        merged(definition(session, exchange), state)
    });
    described.collect()
}
