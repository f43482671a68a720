//! Signing in and out.

use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use maud::{Html, html};
use phalanx_gateway::LoginError;

use super::error::sentence;
use super::link::Link;
use super::params::Params;
use super::reply;
use super::session::SignIn;
use crate::ConsoleState;
use crate::html::frame;
use crate::html::text::Visible;
use crate::html::widgets::{Tone, banner};

/// Every refusal has it, so that it does not tell which users exist.
const IMPORTED_HINT: &str = "the password was imported from RabbitMQ. That holds only for AMQP and the \
    management API: for the console, an administrator sets one with phalanx access password";

/// The response to a browser without a session. It comes back to `page` afterwards.
pub fn ask(console: &ConsoleState, page: &str, query: &str, is_post: bool) -> Response<Bytes> {
    let problem = is_post.then_some("Your session has ended, and nothing was changed.");
    form(console, &format!("{page}?{query}"), "", problem)
}

pub async fn sign_in(console: &ConsoleState, request: &Request<Bytes>, params: &Params) -> Response<Bytes> {
    let sessions = &console.sessions;
    let next = params.text("next");
    let user = params.typed("user");
    let cookie = match &sessions.sign_in {
        SignIn::OneTimeKey(..) => match sessions.open_with_key(params.typed("key")) {
            Some(cookie) => Ok(cookie),
            None if sessions.viewer(request).await.is_some() => return reply::redirect("overview"),
            None => {
                // This console runs outside of a node, so there is no audit log.
                tracing::info!("a sign-in to the console was refused: its key is wrong");
                Err("This key is wrong, or was used already.".to_owned())
            }
        },
        SignIn::Accounts(_) if request.method() == Method::POST => {
            let secret = Some(params.typed("token")).filter(|token| !token.is_empty());
            let secret = secret.unwrap_or(params.text("password"));
            let opened = sessions
                .open_with_password(user.strip_prefix("user:").unwrap_or(user), secret, request)
                .await;
            opened.map_err(|error| match error {
                LoginError::Refused(why) if params.typed("token").is_empty() => {
                    sentence(&format!("{why}, or {IMPORTED_HINT}"))
                }
                LoginError::Refused(why) | LoginError::Unavailable(why) => sentence(&why),
            })
        }
        SignIn::Accounts(_) => return form(console, next, "", None),
        SignIn::Open(_) => return reply::redirect("overview"),
    };
    match cookie {
        Ok(cookie) => with_cookie(console, request, reply::redirect(&own_address(next)), &cookie),
        Err(why) => form(console, next, user, Some(&why)),
    }
}

pub async fn sign_out(console: &ConsoleState, request: &Request<Bytes>) -> Response<Bytes> {
    let cookie = console.sessions.close(request);
    let page = match &console.sessions.sign_on {
        Some(sign_on) => sign_on.sign_out(console, request).await,
        None => None,
    };
    with_cookie(console, request, page.unwrap_or_else(|| reply::redirect("overview")), &cookie)
}

/// `next` comes from the browser. It must not lead to another site.
pub fn own_address(next: &str) -> String {
    let (page, query) = next.split_once('?').unwrap_or((next, ""));
    let is_page = !page.is_empty() && page.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let link = Link::to(if is_page { page } else { "overview" });
    let params = Params::parse(query, b"");
    params.query().iter().fold(link, |link, (name, value)| link.and(name, value)).to_string()
}

fn with_cookie(
    console: &ConsoleState,
    request: &Request<Bytes>,
    mut response: Response<Bytes>,
    cookie: &str,
) -> Response<Bytes> {
    // A proxy may end TLS for us. The browser still says how it has connected.
    let origin = request.headers().get(header::ORIGIN);
    let is_https =
        console.options.is_tls || origin.is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    if let Ok(cookie) = HeaderValue::try_from(format!("{cookie}{}", if is_https { "; Secure" } else { "" })) {
        response.headers_mut().append(header::SET_COOKIE, cookie);
    }
    response
}

pub fn form(console: &ConsoleState, next: &str, user: &str, problem: Option<&str>) -> Response<Bytes> {
    let content = html! {
        h1 { "Sign in" }
        @if let Some(problem) = problem { (banner(Tone::Warning, html! { (Visible(problem)) }, html! {})) }
        @if let Some(sign_on) = &console.sessions.sign_on { (sign_on.button(next)) }
        form.card.form method="post" action=(Link::to("sign-in").with("next", next)) {
            @if let SignIn::Accounts(_) = console.sessions.sign_in { (account_fields(user)) } @else {
                p {
                    "Open the newest address that " code { "phalanx console" }
                    " has printed, or paste its key."
                }
                label { "Key" input name="key" type="password" autocomplete="off" autofocus; }
            }
            p { button.primary { "Sign in" } }
        }
    };
    reply::html(StatusCode::UNAUTHORIZED, frame::render_without_session(&console.options, "Sign in", content))
}

fn account_fields(user: &str) -> Html {
    html! {
        label {
            "User" input name="user" value=(user) autocomplete="username" autocapitalize="none" autofocus;
        }
        label { "Password" input name="password" type="password" autocomplete="current-password"; }
        details {
            summary { "Use a token instead" }
            label { "Token" input name="token" type="password" autocomplete="off"; }
        }
    }
}
