//! Proxies that delay bytes without slowing their flow, and hold them back while the link is cut.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

const PIECE_BYTES: usize = 256 * 1024;
/// Pieces on their way in one direction of a connection.
const PIECES_MAX: usize = 256;

pub(super) struct LongLink {
    is_cut: watch::Sender<bool>,
    _tasks: JoinSet<()>,
}

impl LongLink {
    /// Listens on the first address of each route, and connects to the second.
    pub(super) async fn open(routes: &[(String, String)], delay: Duration) -> io::Result<Self> {
        let is_cut = watch::Sender::new(false);
        let mut tasks = JoinSet::new();
        for (from, to) in routes {
            let (listener, to, is_cut) = (TcpListener::bind(from).await?, to.clone(), is_cut.subscribe());
            tasks.spawn(async move {
                let mut connections = JoinSet::new();
                while let Ok((incoming, _)) = listener.accept().await {
                    connections.spawn(connect(incoming, to.clone(), delay, is_cut.clone()));
                    while connections.try_join_next().is_some() {}
                }
            });
        }
        Ok(Self { is_cut, _tasks: tasks })
    }

    pub(super) fn set_cut(&self, is_cut: bool) {
        self.is_cut.send_replace(is_cut);
    }
}

async fn connect(
    mut near: TcpStream,
    to: String,
    delay: Duration,
    is_cut: watch::Receiver<bool>,
) -> Option<()> {
    if *is_cut.borrow() {
        // The caller hears nothing, and gives up.
        return tokio::io::copy(&mut near, &mut tokio::io::sink()).await.ok().map(drop);
    }
    let mut far = TcpStream::connect(to).await.ok()?;
    near.set_nodelay(true).and(far.set_nodelay(true)).ok()?;
    let ((from_near, to_near), (from_far, to_far)) = (near.split(), far.split());
    tokio::select! {
        ended = pass(from_near, to_far, delay, is_cut.clone()) => ended,
        ended = pass(from_far, to_near, delay, is_cut.clone()) => ended,
    }
}

async fn pass(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    delay: Duration,
    mut is_cut: watch::Receiver<bool>,
) -> Option<()> {
    let (pieces, mut arriving) = mpsc::channel(PIECES_MAX);
    let read = async move {
        let mut piece = vec![0; PIECE_BYTES];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            pieces.send((Instant::now() + delay, piece[..length].to_vec())).await.ok()?;
        }
        Some(())
    };
    let write = async move {
        while let Some((due, piece)) = arriving.recv().await {
            tokio::time::sleep_until(due).await;
            is_cut.wait_for(|is_cut| !is_cut).await.ok()?;
            to.write_all(&piece).await.ok()?;
        }
        Some(())
    };
    tokio::join!(read, write).1
}
