//! The two read-only requests that a node makes to the Kubernetes API server.

use std::net::Ipv6Addr;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_server::config::KubernetesSection;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, StatusCode};
use serde_json::Value;

use crate::Error;

/// Timeout for a whole response of the API server.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response, in bytes. Kubernetes stores no object of even half this size.
const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Why a pod is being stopped, as derived from its StatefulSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// The pod will be started again.
    Restart,
    /// The cluster continues without the pod.
    ScaleDown,
    /// All pods stop, and their volumes must stay as they are.
    Shutdown,
}

/// A client of the configured API server.
pub struct KubernetesApi(KubernetesSection);

impl KubernetesApi {
    /// `None` unless `kubernetes.api` is set.
    #[must_use]
    pub fn new(section: &KubernetesSection) -> Option<Self> {
        (!section.api.is_empty()).then(|| Self(section.clone()))
    }

    /// The zone of the pod's machine; empty if the machine has no zone label.
    ///
    /// # Errors
    /// The request to the API server failed.
    pub fn zone(&self) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            let path = format!("api/v1/nodes/{}", self.0.node_name);
            let machine = self.get(&path).await?.map_err(|status| Error::of(&path, status))?;
            Ok(machine["metadata"]["labels"][&self.0.zone_label].as_str().unwrap_or_default().to_owned())
        })
    }

    /// Why the pod with this ordinal is being stopped.
    ///
    /// # Errors
    /// The request to the API server failed.
    pub fn stop_cause(&self, ordinal: u64) -> BoxFuture<'_, Result<StopCause, Error>> {
        Box::pin(async move {
            let namespace = self.read("namespace").await?;
            let path = format!("apis/apps/v1/namespaces/{namespace}/statefulsets/{}", self.0.stateful_set);
            let set = match self.get(&path).await? {
                Ok(set) => set,
                // An uninstall also deletes the service account and its role.
                Err(status @ (StatusCode::NOT_FOUND | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                    tracing::warn!(%status, "the StatefulSet cannot be read, and counts as deleted");
                    return Ok(StopCause::Shutdown);
                }
                Err(status) => return Err(Error::of(&path, status)),
            };
            let size =
                set["spec"]["replicas"].as_u64().ok_or_else(|| Error::of(&path, "no spec.replicas"))?;
            let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
            Ok(if size == 0 || !set["metadata"]["deletionTimestamp"].is_null() {
                StopCause::Shutdown
            } else if ordinal >= first.saturating_add(size) {
                StopCause::ScaleDown
            } else {
                StopCause::Restart
            })
        })
    }

    /// Fetches an object. The inner error is the HTTP status of a rejected request.
    async fn get(&self, path: &str) -> Result<Result<Value, StatusCode>, Error> {
        let failed = |error: reqwest::Error| Error::with_causes(&error);
        let authorities = if self.0.api.starts_with("https://") {
            Certificate::from_pem_bundle(self.read("ca.crt").await?.as_bytes()).map_err(failed)?
        } else {
            Vec::new()
        };
        // Fails if a provider was installed before; that one is used then.
        #[expect(deprecated, reason = "the other provider is a large C library: see ADR 0013")]
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder().redirect(Policy::none()).no_proxy().http1_only();
        let client = builder.timeout(RESPONSE_TIMEOUT).tls_certs_only(authorities).build().map_err(failed)?;
        let request = client.get(self.url(path)).bearer_auth(self.read("token").await?);
        let mut response = request.send().await.map_err(failed)?;
        if !response.status().is_success() {
            return Ok(Err(response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(Error::of(
                    path,
                    format!("the response has more than {RESPONSE_BYTES_MAX} bytes"),
                ));
            }
            body.extend_from_slice(&chunk);
        }
        serde_json::from_slice(&body).map(Ok).map_err(|error| Error::of(path, error))
    }

    fn url(&self, path: &str) -> String {
        let api = self.0.api.trim_end_matches('/');
        match api.strip_prefix("https://").and_then(|address| address.rsplit_once(':')) {
            // `KUBERNETES_SERVICE_HOST` has no brackets, and a manifest cannot add them only where needed.
            Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => {
                format!("https://[{host}]:{port}/{path}")
            }
            _ => format!("{api}/{path}"),
        }
    }

    /// Reads a file of the service account. It is read for each request, because the kubelet rotates the
    /// token.
    async fn read(&self, name: &str) -> Result<String, Error> {
        let path = self.0.credentials_dir.join(name);
        let text = tokio::fs::read_to_string(&path).await;
        Ok(text.map_err(|error| Error::of(&path.display().to_string(), error))?.trim().to_owned())
    }
}
