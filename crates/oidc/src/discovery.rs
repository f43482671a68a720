//! Finds the endpoints and the keys of an issuer, by OpenID Connect Discovery.

use openidconnect::core::{
    CoreAuthDisplay, CoreClaimName, CoreClaimType, CoreClientAuthMethod, CoreGrantType, CoreJsonWebKey,
    CoreJweContentEncryptionAlgorithm, CoreJweKeyManagementAlgorithm, CoreResponseMode, CoreResponseType,
    CoreSubjectIdentifierType,
};
use openidconnect::{
    AdditionalProviderMetadata, DeviceAuthorizationUrl, EndSessionUrl, ProviderMetadata, RevocationUrl,
};
use serde::{Deserialize, Serialize};

use crate::{IssuerClient, IssuerError};

/// The discovery document of an issuer, with its keys.
pub type IssuerMetadata = ProviderMetadata<
    IssuerEndpoints,
    CoreAuthDisplay,
    CoreClientAuthMethod,
    CoreClaimName,
    CoreClaimType,
    CoreGrantType,
    CoreJweContentEncryptionAlgorithm,
    CoreJweKeyManagementAlgorithm,
    CoreJsonWebKey,
    CoreResponseMode,
    CoreResponseType,
    CoreSubjectIdentifierType,
>;

/// The optional endpoints that later standards have added to the discovery document.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[non_exhaustive]
pub struct IssuerEndpoints {
    /// Starts a login on another device (RFC 8628).
    pub device_authorization_endpoint: Option<DeviceAuthorizationUrl>,
    /// Ends a browser's session at the issuer.
    pub end_session_endpoint: Option<EndSessionUrl>,
    /// Revokes a refresh token (RFC 7009).
    pub revocation_endpoint: Option<RevocationUrl>,
}

impl AdditionalProviderMetadata for IssuerEndpoints {}

impl IssuerClient {
    /// Fetches the discovery document and the keys. Nothing is cached.
    ///
    /// # Errors
    /// One of them cannot be fetched or parsed, or the document names another issuer.
    pub async fn discover(&self) -> Result<IssuerMetadata, IssuerError> {
        let discovered = IssuerMetadata::discover_async(self.issuer.clone(), self).await;
        discovered.map_err(|error| IssuerError::with_causes(&error))
    }

    /// Fetches the current keys, as a JSON Web Key Set.
    ///
    /// # Errors
    /// As [`Self::discover`].
    pub async fn signing_keys(&self) -> Result<String, IssuerError> {
        let metadata = self.discover().await?;
        serde_json::to_string(metadata.jwks()).map_err(|error| IssuerError::with_causes(&error))
    }
}
