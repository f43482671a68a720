//! The API of Phalanx.

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use phalanx_client::headers::{is_private, user_headers};
use phalanx_client::{Client, Message, QueueSettings};

use crate::{Adapter, Header, ODD_KEY, Shown, header, take};

const QUEUE: &str = "native";

pub struct Native {
    client: Client,
    last: Message,
}

impl Native {
    pub async fn start(client: &Client) -> Self {
        client.admin().create_queue(QUEUE, QueueSettings::default()).await.unwrap();
        Self { client: client.clone(), last: Message::default() }
    }

    async fn send_message(&self, message: Message) -> Result<(), String> {
        self.client.send(QUEUE, [message]).await.map(drop).map_err(|error| error.to_string())
    }
}

impl Adapter for Native {
    fn name(&self) -> &'static str {
        QUEUE
    }

    fn is_native(&self) -> bool {
        true
    }

    fn send<'a>(&'a mut self, headers: &'a [Header]) -> LocalBoxFuture<'a, Result<(), String>> {
        let message = Message { headers: headers.iter().cloned().collect(), ..Message::new("body") };
        self.send_message(message.group(ODD_KEY)).boxed_local()
    }

    fn receive(&mut self) -> LocalBoxFuture<'_, Shown> {
        Box::pin(async {
            self.last = take(&self.client, QUEUE).await;
            let private = self.last.headers.iter().filter(|(name, _)| is_private(name));
            Shown {
                names: self.last.headers.keys().cloned().collect(),
                headers: user_headers(&self.last).map(|(name, value)| header(name, value.clone())).collect(),
                claims: private.map(|(_, value)| value.clone()).collect(),
            }
        })
    }

    fn send_on(&mut self) -> LocalBoxFuture<'_, Result<(), String>> {
        self.send_message(self.last.clone()).boxed_local()
    }
}
