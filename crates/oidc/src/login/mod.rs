//! Obtains, refreshes and revokes a user's tokens. The console and the command line share this.
//!
//! Nothing here authenticates anybody: the cluster verifies each token that a flow returns.

mod flows;
mod tokens;

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use openidconnect::core::{CoreClient, CoreClientAuthMethod};
use openidconnect::http::{Request, StatusCode};
use openidconnect::url::form_urlencoded;
use openidconnect::{
    AsyncHttpClient, AuthType, ClientId, ClientSecret, EndpointMaybeSet, EndpointNotSet, EndpointSet,
    ErrorResponseType, HttpRequest, HttpResponse, LogoutRequest, RefreshToken, RequestTokenError, Scope,
    StandardErrorResponse,
};

use crate::{IssuerClient, IssuerError, IssuerMetadata, check_url};
pub use flows::PendingLogin;
pub use tokens::{LoginTokens, unverified_claims};

/// OAuth error codes that indicate a fault of the issuer or its configuration, not of the user. Keycloak
/// returns the last one for a wrong client secret.
const ISSUER_FAULTS: [&str; 4] =
    ["server_error", "temporarily_unavailable", "invalid_client", "unauthorized_client"];

/// A client that is registered at an issuer.
#[derive(Clone, Debug)]
pub struct LoginClient {
    http: TokenTransport,
    client_id: ClientId,
    secret_file: Option<PathBuf>,
    scopes: Vec<String>,
}

/// Why a flow has given no token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FlowError {
    /// The issuer has denied the request, or its response is not valid. The user must log in again.
    Refused(String),
    /// The issuer is down, or the client is not set up right. A token stays valid until it expires.
    Unavailable(String),
}

type DiscoveredClient =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointSet, EndpointMaybeSet>;

/// The HTTP transport for token requests. The library does not expose the status of an error, and Dex reports
/// a failure of its database as `invalid_request`. That must not be mistaken for a denial.
#[derive(Clone, Debug)]
struct TokenTransport(IssuerClient);

impl LoginClient {
    /// Creates a public client. Without `scopes`, it requests those for the user's name, groups and a refresh
    /// token.
    ///
    /// # Errors
    /// The issuer's URL or the file of its CA is not valid.
    pub fn new(
        issuer: &str,
        ca: Option<&Path>,
        client_id: &str,
        scopes: &[String],
    ) -> Result<Self, FlowError> {
        let ca = ca.map(read_file).transpose()?;
        Ok(Self {
            http: TokenTransport(IssuerClient::new(issuer, ca.as_deref().map(str::as_bytes))?),
            client_id: ClientId::new(client_id.to_owned()),
            secret_file: None,
            scopes: scopes.iter().flat_map(|scope| scope.split_whitespace()).map(str::to_owned).collect(),
        })
    }

    /// A confidential client. The file is read at each use, so a new secret needs no restart.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn with_secret_file(self, path: &Path) -> Result<Self, FlowError> {
        read_file(path)?;
        Ok(Self { secret_file: Some(path.to_owned()), ..self })
    }

    /// Replaces the tokens with new ones. The caller must save them, even after an error.
    ///
    /// # Errors
    /// After a denial, the tokens are marked as expired. After any other error, the next refresh is due soon.
    pub async fn refresh(&self, tokens: &mut LoginTokens) -> Result<(), FlowError> {
        let outcome = self.exchange_refresh_token(tokens).await;
        match outcome {
            Ok(()) => {}
            Err(FlowError::Refused(_)) => *tokens = LoginTokens::default(),
            Err(FlowError::Unavailable(_)) => tokens.postpone_refresh(),
        }
        outcome
    }

    /// Revokes the refresh token (RFC 7009).
    ///
    /// # Errors
    /// There is no refresh token, or the issuer does not revoke it.
    pub async fn revoke(&self, tokens: &LoginTokens) -> Result<(), FlowError> {
        let metadata = self.http.0.discover().await?;
        let request = self.revocation(&metadata, &refresh_token_of(tokens)?)?;
        let status = self.http.call(request).await?.status();
        if status.is_success() { Ok(()) } else { Err(refused(format!("the issuer responds with {status}"))) }
    }

    /// Where a browser ends its session at the issuer; `None`: the issuer names no such page, or is down.
    pub async fn logout_address(&self) -> Option<String> {
        let metadata = self.http.0.discover().await.ok()?;
        let endpoint = metadata.additional_metadata().end_session_endpoint.clone()?;
        check_url(endpoint.as_str()).ok()?;
        Some(LogoutRequest::from(endpoint).set_client_id(self.client_id.clone()).http_get_url().into())
    }

    async fn exchange_refresh_token(&self, tokens: &mut LoginTokens) -> Result<(), FlowError> {
        let refresh_token = refresh_token_of(tokens)?;
        let (client, _) = self.discover().await?;
        let response = client.exchange_refresh_token(&refresh_token).request_async(&self.http).await;
        tokens.renew(&response.map_err(token_error)?)
    }

    /// Builds the revocation request. The library would reject an issuer on loopback, which has no TLS.
    fn revocation(&self, metadata: &IssuerMetadata, token: &RefreshToken) -> Result<HttpRequest, FlowError> {
        let endpoint = metadata.additional_metadata().revocation_endpoint.as_ref();
        let endpoint = endpoint.ok_or_else(|| refused("the issuer offers no revocation"))?;
        let mut request =
            Request::post(endpoint.as_str()).header("content-type", "application/x-www-form-urlencoded");
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("token", token.secret()).append_pair("token_type_hint", "refresh_token");
        match (self.secret()?, auth_type(metadata)) {
            (Some(secret), AuthType::BasicAuth) => {
                let encode =
                    |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                let pair = format!("{}:{}", encode(self.client_id.as_str()), encode(&secret));
                request = request.header("authorization", format!("Basic {}", STANDARD.encode(pair)));
            }
            (secret, _) => {
                form.append_pair("client_id", self.client_id.as_str());
                form.extend_pairs(secret.map(|secret| ("client_secret", secret)));
            }
        }
        request.body(form.finish().into_bytes()).map_err(|error| unavailable(&error))
    }

    /// Repeats discovery on each call, so that the keys are the issuer's current ones.
    async fn discover(&self) -> Result<(DiscoveredClient, IssuerMetadata), FlowError> {
        let metadata = self.http.0.discover().await?;
        let endpoint = metadata.token_endpoint().cloned();
        let endpoint = endpoint.ok_or_else(|| IssuerError::new("the issuer names no token endpoint"))?;
        let secret = self.secret()?.map(ClientSecret::new);
        let client = CoreClient::from_provider_metadata(metadata.clone(), self.client_id.clone(), secret);
        Ok((client.set_token_uri(endpoint).set_auth_type(auth_type(&metadata)), metadata))
    }

    fn secret(&self) -> Result<Option<String>, FlowError> {
        let text = self.secret_file.as_deref().map(read_file).transpose()?;
        Ok(text.map(|text| text.trim().to_owned()))
    }

    /// The scopes to request in addition to `openid`, which the library adds.
    fn scopes(&self, metadata: &IssuerMetadata) -> Vec<Scope> {
        if !self.scopes.is_empty() {
            return self.scopes.iter().filter(|scope| *scope != "openid").cloned().map(Scope::new).collect();
        }
        // Keycloak lists the scopes of all clients, and rejects those of others. It adds a client's default
        // scopes unasked, and gives a refresh token without `offline_access`, which would outlive a logout.
        if metadata.authorization_endpoint().as_str().ends_with("/protocol/openid-connect/auth") {
            return Vec::new();
        }
        let wanted = ["profile", "email", "groups", "offline_access"];
        let offered = metadata.scopes_supported().into_iter().flatten();
        offered.filter(|scope| wanted.contains(&scope.as_str())).cloned().collect()
    }
}

impl<'c> AsyncHttpClient<'c> for TokenTransport {
    type Error = IssuerError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, IssuerError>> + Send + 'c>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let response = self.0.call(request).await?;
            let status = response.status();
            let is_decision =
                [StatusCode::BAD_REQUEST, StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
            if status.is_success() || is_decision {
                Ok(response)
            } else {
                Err(IssuerError::new(format!("the issuer responds with {status}")))
            }
        })
    }
}

impl fmt::Display for FlowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(why) | Self::Unavailable(why)) = self;
        f.write_str(why)
    }
}

impl std::error::Error for FlowError {}

impl From<IssuerError> for FlowError {
    fn from(error: IssuerError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// The client authentication method that the issuer lists first.
fn auth_type(metadata: &IssuerMetadata) -> AuthType {
    let mut listed = metadata.token_endpoint_auth_methods_supported().into_iter().flatten();
    let first = listed.find_map(|method| match method {
        CoreClientAuthMethod::ClientSecretBasic => Some(AuthType::BasicAuth),
        CoreClientAuthMethod::ClientSecretPost => Some(AuthType::RequestBody),
        _ => None,
    });
    first.unwrap_or(AuthType::BasicAuth)
}

fn refresh_token_of(tokens: &LoginTokens) -> Result<RefreshToken, FlowError> {
    tokens.refresh_token.clone().map(RefreshToken::new).ok_or_else(|| refused("there is no refresh token"))
}

fn token_error<T>(error: RequestTokenError<IssuerError, StandardErrorResponse<T>>) -> FlowError
where
    T: ErrorResponseType + fmt::Display + 'static,
{
    match error {
        RequestTokenError::ServerResponse(response) => {
            let why = format!("the issuer says {response}");
            let code = response.error().to_string();
            if ISSUER_FAULTS.contains(&code.as_str()) { FlowError::Unavailable(why) } else { refused(why) }
        }
        RequestTokenError::Request(error) => error.into(),
        other => unavailable(&other),
    }
}

fn read_file(path: &Path) -> Result<String, FlowError> {
    std::fs::read_to_string(path)
        .map_err(|error| FlowError::Unavailable(format!("{}: {error}", path.display())))
}

fn refused(why: impl Into<String>) -> FlowError {
    FlowError::Refused(why.into())
}

fn unavailable(error: &dyn std::error::Error) -> FlowError {
    IssuerError::with_causes(error).into()
}
