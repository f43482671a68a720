//! A network device whose packets come to this process, which forwards them late, in another order, or not at
//! all.
#![allow(unsafe_code)] // One system call has no safe form: see `attach`.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::ioctl;

use super::super::LinkFaults;

/// The device file through which such devices are created.
pub const TUN: &str = "/dev/net/tun";
/// Largest packet, bytes.
const PACKET_BYTES_MAX: usize = 65_536;
/// Most packets that wait in their order. Further ones are lost.
const IN_ORDER_COUNT_MAX: usize = 65_536;
/// `TUNSETIFF`, the same on all Linux that this runs on.
const ATTACH: ioctl::Opcode = ioctl::opcode::write::<i32>(b'T', 202);
/// IP packets without a header of the device: `IFF_TUN | IFF_NO_PI`.
const FLAGS: u16 = 0x1001;

/// `struct ifreq`, as far as it is used here.
#[repr(C)]
struct Request {
    name: [u8; 16],
    flags: u16,
    rest: [u8; 22],
}

/// A packet, and when it is due.
type Delayed = (Instant, Vec<u8>);

/// A network device that delays, reorders and drops packets.
pub struct LossyLink {
    bad: Arc<Mutex<LinkFaults>>,
}

fn attach(file: &File, name: &str) -> io::Result<()> {
    let mut request = Request { name: [0; 16], flags: FLAGS, rest: [0; 22] };
    for (to, from) in request.name.iter_mut().take(15).zip(name.bytes()) {
        *to = from;
    }
    // SAFETY: TUNSETIFF takes a pointer to a `struct ifreq` of 40 bytes, which is what `Request` is.
    unsafe {
        let call = ioctl::Setter::<{ ATTACH }, Request>::new(request);
        ioctl::ioctl(file.as_fd(), call)?;
    }
    Ok(())
}

impl LossyLink {
    /// Makes the device, and the threads that serve it as long as this process lives.
    pub fn open(name: &str, seed: u64) -> io::Result<Self> {
        let file = File::options().read(true).write(true).open(TUN)?;
        attach(&file, name)?;
        let bad = Arc::new(Mutex::new(LinkFaults::default()));
        let wire = Self { bad: bad.clone() };
        let runtime = tokio::runtime::Handle::current();
        let (in_order, waiting) = sync_channel(IN_ORDER_COUNT_MAX);
        let out = file.try_clone()?;
        std::thread::Builder::new().name("wire-out".to_owned()).spawn(move || forward(&out, &waiting))?;
        std::thread::Builder::new()
            .name("wire".to_owned())
            .spawn(move || serve(&file, &bad, seed, &runtime, &in_order))?;
        Ok(wire)
    }

    /// Sets what happens to packets from now on.
    pub fn set(&self, bad: LinkFaults) {
        *self.bad.lock() = bad;
    }
}

/// Forwards packets in their order, none before it is due.
fn forward(mut file: &File, waiting: &Receiver<Delayed>) {
    for (due, packet) in waiting {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        // A packet that the kernel does not take is a lost one.
        let _ = file.write(&packet);
    }
}

fn serve(
    file: &File,
    bad: &Mutex<LinkFaults>,
    seed: u64,
    runtime: &tokio::runtime::Handle,
    in_order: &SyncSender<Delayed>,
) {
    let mut random = SmallRng::seed_from_u64(seed);
    let mut packet = vec![0; PACKET_BYTES_MAX];
    let mut reader = file;
    while let Ok(length) = reader.read(&mut packet) {
        let now = *bad.lock();
        if random.random_range(0..100) < now.loss_percent {
            continue;
        }
        let late = now.delay_ms + random.random_range(0..=now.jitter_ms);
        let packet = packet[..length].to_vec();
        if now.keeps_order {
            let _ = in_order.try_send((Instant::now() + Duration::from_millis(late), packet));
            continue;
        }
        let Ok(out) = file.try_clone() else { return };
        runtime.spawn(async move {
            tokio::time::sleep(Duration::from_millis(late)).await;
            // A packet that the kernel does not take is a lost one.
            let _ = (&out).write(&packet);
        });
    }
}
