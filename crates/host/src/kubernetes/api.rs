//! The two questions that a node has for the API server. Both only read.

use std::net::Ipv6Addr;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_server::config::KubernetesSection;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, StatusCode};
use serde_json::Value;

use crate::Error;

/// Time that the API server has for a whole answer.
const ANSWER_DEADLINE: Duration = Duration::from_secs(3);
/// Largest answer, bytes. Kubernetes stores no object of half this size.
const ANSWER_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Why a pod is stopped, as its StatefulSet shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    /// The pod will be started again.
    Restart,
    /// The cluster goes on without the pod.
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

    /// The zone of the pod's machine; empty if it has no such label.
    ///
    /// # Errors
    /// The API server did not tell.
    pub fn zone(&self) -> BoxFuture<'_, Result<String, Error>> {
        Box::pin(async move {
            let path = format!("api/v1/nodes/{}", self.0.node_name);
            let machine = self.get(&path).await?.map_err(|status| Error::of(&path, status))?;
            Ok(machine["metadata"]["labels"][&self.0.zone_label].as_str().unwrap_or_default().to_owned())
        })
    }

    /// Why the pod with this ordinal is stopped.
    ///
    /// # Errors
    /// The API server did not tell.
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

    /// An object, or the status with which it was refused.
    async fn get(&self, path: &str) -> Result<Result<Value, StatusCode>, Error> {
        let failed = |error: reqwest::Error| Error::with_causes(&error);
        let authorities = if self.0.api.starts_with("https://") {
            Certificate::from_pem_bundle(self.read("ca.crt").await?.as_bytes()).map_err(failed)?
        } else {
            Vec::new()
        };
        // Fails if a provider was installed before; that one is used then.
        let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let builder = Client::builder().redirect(Policy::none()).no_proxy().http1_only();
        let client = builder.timeout(ANSWER_DEADLINE).tls_certs_only(authorities).build().map_err(failed)?;
        let request = client.get(self.url(path)).bearer_auth(self.read("token").await?);
        let mut response = request.send().await.map_err(failed)?;
        if !response.status().is_success() {
            return Ok(Err(response.status()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(Error::of(path, format!("the answer has more than {ANSWER_BYTES_MAX} bytes")));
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

    /// Read for each call, because the kubelet replaces the token.
    async fn read(&self, name: &str) -> Result<String, Error> {
        let path = self.0.credentials_dir.join(name);
        let text = tokio::fs::read_to_string(&path).await;
        Ok(text.map_err(|error| Error::of(&path.display().to_string(), error))?.trim().to_owned())
    }
}
