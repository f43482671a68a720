//! `phalanx.v1.Backups`: writes the whole cluster into one file, and restores it.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use phalanx_proto::v1;
use phalanx_proto::v1::backups_server::Backups;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::api::admin_call::{AdminApi, RequestTarget};
use crate::auth::authorize::{self, Target};
use crate::backup;
use crate::status;

/// Chunks that wait for the client.
const CHUNKS_AHEAD: usize = 2;

#[tonic::async_trait]
impl Backups for AdminApi {
    type CreateBackupStream = BoxStream<'static, Result<v1::BackupChunk, Status>>;

    async fn create_backup(
        &self,
        request: Request<v1::CreateBackupRequest>,
    ) -> Result<Response<Self::CreateBackupStream>, Status> {
        let rule = &authorize::CREATE_BACKUP;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        let (out, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let state = Arc::clone(call.state);
        let asked = call.request;
        tokio::spawn(async move {
            tracing::info!("a backup of the cluster begins");
            let made = state.stop.run_until_cancelled(backup::create(&state, asked, &out)).await;
            match made.unwrap_or_else(|| Err(status::unavailable("the node is stopping"))) {
                Ok(()) => tracing::info!("the backup of the cluster is made"),
                Err(error) => {
                    tracing::warn!(message = error.message(), "the backup of the cluster was not finished");
                    // This fails if the client has disconnected.
                    let _ = out.send(Err(error)).await;
                }
            }
        });
        let chunks = ReceiverStream::new(chunks).boxed();
        Ok(Response::new(call.state.while_allowed((&call.caller, rule), &Target::Cluster, chunks)))
    }

    async fn restore_backup(
        &self,
        request: Request<Streaming<v1::BackupChunk>>,
    ) -> Result<Response<v1::RestoreBackupResponse>, Status> {
        let rule = &authorize::RESTORE_BACKUP;
        let call = self.admit(request, rule, |_| RequestTarget::Cluster)?;
        let state = Arc::clone(call.state);
        let chunks = state.while_allowed((&call.caller, rule), &Target::Cluster, call.request.boxed());
        // The restore has a task of its own, because it must undo its work if the client disconnects.
        let restored = tokio::spawn(async move { backup::restore(&state, chunks).await }).await;
        restored.map_err(|error| status::internal(error.to_string()))?.map(Response::new)
    }
}
