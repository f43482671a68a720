//! `phalanx.v1.Gateways`: relays questions to running gateways (docs/adr/0066).
//!
//! Invariant: a gateway is always told the caller that a node has authenticated. No request can name a caller
//! itself.

mod attach;
mod relay;

use phalanx_proto::v1;
use phalanx_proto::v1::gateways_server::Gateways;
use tonic::{Request, Response, Status, Streaming};

use super::admin_call::{AdminApi, RequestTarget};
use crate::auth::authorize;
use crate::net::frames::FrameStream;
use crate::status;
use relay::Relay;

/// Longest name of a protocol, bytes.
const PROTOCOL_BYTES_MAX: usize = 64;
/// Largest question, bytes.
const QUESTION_BYTES_MAX: usize = 4 * 1024 * 1024;

#[tonic::async_trait]
impl Gateways for AdminApi {
    async fn list_gateways(
        &self,
        request: Request<v1::ListGatewaysRequest>,
    ) -> Result<Response<v1::ListGatewaysResponse>, Status> {
        let call = self.admit(request, &authorize::LIST_GATEWAYS, |_| RequestTarget::Cluster)?;
        Ok(Response::new(Relay::of(&call).list().await))
    }

    async fn ask_gateway(
        &self,
        request: Request<v1::AskGatewayRequest>,
    ) -> Result<Response<v1::AskGatewayResponse>, Status> {
        let call = self.admit(request, &authorize::ASK_GATEWAY, |_| RequestTarget::Cluster)?;
        check_protocol(&call.request.protocol)?;
        if call.request.body.len() > QUESTION_BYTES_MAX {
            return Err(status::invalid(
                "body",
                format!("a question has at most {QUESTION_BYTES_MAX} bytes"),
            ));
        }
        let permit = call.state.gateways.permit(&call.caller.principal)?;
        let relay = Relay::of(&call);
        let request = call.request;
        // The gateway works on if the caller hangs up: the question still counts, and is still audited.
        let relayed = tokio::spawn(async move {
            let _permit = permit;
            relay.ask_and_audit(&request).await
        });
        let response = relayed.await.ok().flatten();
        response.map(Response::new).ok_or_else(|| status::outcome_unknown("the node is stopping"))
    }

    type AttachGatewayStream = FrameStream<v1::GatewayQuestion>;

    async fn attach_gateway(
        &self,
        request: Request<Streaming<v1::AttachGatewayRequest>>,
    ) -> Result<Response<Self::AttachGatewayStream>, Status> {
        let call = self.admit(request, &attach::OWN_GATEWAYS, |_| RequestTarget::Cluster)?;
        attach::open(call).await.map(Response::new)
    }
}

fn check_protocol(name: &str) -> Result<(), Status> {
    if name.is_empty() || name.len() > PROTOCOL_BYTES_MAX {
        return Err(status::invalid("protocol", format!("must have 1 to {PROTOCOL_BYTES_MAX} bytes")));
    }
    Ok(())
}
