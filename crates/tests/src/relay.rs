//! A relay between two ends of TCP connections that lets only so many bytes through in a second, or none.
//!
//! Owns: its listener and the threads of its connections; all end with the value. Does not: understand what goes through.
//! Invariants: bytes stay in order and none is lost while both ends live.
//! Limits: a piece at once, `PIECE_BYTES`; two threads for each connection, and briefly a third.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::{pause, uninterrupted};

/// Bytes that go through at once.
const PIECE_BYTES: usize = 4096;

/// Pieces that a distant connection holds. With more, its sender waits.
const PIECES_UNDER_WAY: usize = 4096;

/// A relay to one address.
pub struct Relay {
    port: u16,
    shared: Arc<Shared>,
    listening: Option<JoinHandle<()>>,
}

struct Shared {
    /// Bytes in a second in each direction of a connection; 0 for no limit.
    rate: AtomicU64,
    /// The port that it relays to, and the milliseconds for which each piece from there is kept back.
    to: u16,
    delay_ms: AtomicU64,
    /// The milliseconds that bytes take in each direction, however many there are.
    distance_ms: AtomicU64,
    over: AtomicBool,
    /// How often all connections were cut.
    cuts: AtomicU64,
    /// The process whose connections are held, or `NOBODY` or `EVERYBODY`.
    held: AtomicU32,
}

/// The inode of the socket that opened a connection, once it has been searched for.
type Dialler = OnceLock<Option<u64>>;

const NOBODY: u32 = 0;
const EVERYBODY: u32 = u32::MAX;

impl Relay {
    /// From a port on loopback, a free one for 0, to another one; without a limit at first.
    ///
    /// # Errors
    /// When something else listens there.
    pub fn start(port: u16, to: u16) -> Result<Relay> {
        let listener = TcpListener::bind(("127.0.0.1", port))?;
        listener.set_nonblocking(true)?;
        let port = listener.local_addr()?.port();
        let shared = Arc::new(Shared {
            rate: AtomicU64::new(0),
            to,
            delay_ms: AtomicU64::new(0),
            distance_ms: AtomicU64::new(0),
            over: AtomicBool::new(false),
            cuts: AtomicU64::new(0),
            held: AtomicU32::new(NOBODY),
        });
        let own = shared.clone();
        let listening = thread::spawn(move || {
            let mut moving = Vec::new();
            while !own.over.load(Ordering::Relaxed) {
                // Those who dial during a long hold would each cost two threads. They wait in the kernel's backlog instead.
                if own.held.load(Ordering::SeqCst) == EVERYBODY {
                    pause();
                    continue;
                }
                moving.retain(|thread: &JoinHandle<()>| !thread.is_finished());
                match listener.accept() {
                    Ok((near, _)) => moving.extend(join(&near, to, &own).into_iter().flatten()),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => pause(),
                    Err(_) => break,
                }
            }
            for thread in moving {
                let _ = thread.join();
            }
        });
        Ok(Relay { port, shared, listening: Some(listening) })
    }

    /// Where it listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Ends the connections that there are, at both ends.
    pub fn cut(&self) {
        self.shared.cuts.fetch_add(1, Ordering::Relaxed);
    }

    /// From now on nothing goes through, and neither end is told.
    pub fn hold(&self) {
        self.hold_from(EVERYBODY);
    }

    /// As [`Relay::hold`], only for the connections that this process has opened or opens. Needs Linux.
    pub fn hold_from(&self, pid: u32) {
        self.shared.held.store(pid, Ordering::SeqCst);
    }

    /// What was held goes on.
    pub fn release(&self) {
        self.shared.held.store(NOBODY, Ordering::SeqCst);
    }

    /// From now on each piece of an answer is this much later.
    pub fn delay_answers(&self, milliseconds: u64) {
        self.shared.delay_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Connections that are opened from now on carry their bytes this much later, in both directions. Nothing holds or limits them.
    pub fn set_distance(&self, milliseconds: u64) {
        self.shared.distance_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// From now on so many bytes go through in a second, in each direction of a connection; 0 for no limit.
    pub fn limit(&self, bytes_per_second: u64) {
        self.shared.rate.store(bytes_per_second, Ordering::Relaxed);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.over.store(true, Ordering::Relaxed);
        if let Some(listening) = self.listening.take() {
            let _ = listening.join();
        }
    }
}

/// Both directions of a connection; `None` when there is nobody at the other end.
fn join(near: &TcpStream, to: u16, shared: &Arc<Shared>) -> Option<[JoinHandle<()>; 3]> {
    let far = TcpStream::connect(("127.0.0.1", to)).ok()?;
    let (dialler, ends) = (Arc::<Dialler>::default(), [near.peer_addr().ok()?, near.local_addr().ok()?]);
    let spawn = |from: &TcpStream, to: &TcpStream| {
        from.set_nonblocking(false).ok()?;
        from.set_read_timeout(Some(Duration::from_millis(100))).ok()?;
        to.set_nodelay(true).ok()?;
        let (from, to, shared) = (from.try_clone().ok()?, to.try_clone().ok()?, shared.clone());
        let dialler = dialler.clone();
        Some(thread::spawn(move || match shared.distance_ms.load(Ordering::Relaxed) {
            0 => carry(&from, &to, &shared, &dialler),
            milliseconds => carry_far(&from, &to, &shared, Duration::from_millis(milliseconds)),
        }))
    };
    // The search takes long on a busy machine, so only a connection that may be held waits for it.
    let sought = dialler.clone();
    let search = thread::spawn(move || _ = sought.set(socket_of_dialler(ends)));
    Some([search, spawn(near, &far)?, spawn(&far, near)?])
}

/// The inode of the socket at the other end of a connection on loopback.
fn socket_of_dialler(ends: [SocketAddr; 2]) -> Option<u64> {
    let ends = ends.map(|end| format!(":{:04X}", end.port()));
    std::fs::read_to_string("/proc/net/tcp").ok()?.lines().find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_it = fields.get(1..3)?.iter().zip(&ends).all(|(field, end)| field.ends_with(end));
        fields.get(9)?.parse().ok().filter(|inode| is_it && *inode != 0)
    })
}

fn has_socket(pid: u32, inode: u64) -> bool {
    let socket = std::path::PathBuf::from(format!("socket:[{inode}]"));
    let mut files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target == socket))
}

/// Waits while a connection is held. `free_of` remembers the last process that was found not to own it.
fn wait_released(shared: &Shared, dialler: &Dialler, free_of: &mut u32) {
    let held = shared.held.load(Ordering::SeqCst);
    if held == NOBODY || held == *free_of {
        return;
    }
    if held != EVERYBODY && !dialler.wait().is_some_and(|inode| has_socket(held, inode)) {
        *free_of = held;
        return;
    }
    while shared.held.load(Ordering::SeqCst) == held && !shared.over.load(Ordering::Relaxed) {
        pause();
    }
}

/// Carries bytes until an end is gone or the relay is over.
fn carry(mut from: &TcpStream, mut to: &TcpStream, shared: &Shared, dialler: &Dialler) {
    let (mut piece, mut free_of) = ([0; PIECE_BYTES], NOBODY);
    let cuts = shared.cuts.load(Ordering::Relaxed);
    let is_answer = from.peer_addr().is_ok_and(|peer| peer.port() == shared.to);
    while !shared.over.load(Ordering::Relaxed) && shared.cuts.load(Ordering::Relaxed) == cuts {
        let count = match uninterrupted(|| from.read(&mut piece)) {
            Ok(0) => break,
            Ok(count) => count,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => continue,
            Err(_) => break,
        };
        let Some(part) = piece.get(..count) else { break };
        wait_released(shared, dialler, &mut free_of);
        if is_answer {
            rest(Duration::from_millis(shared.delay_ms.load(Ordering::Relaxed)));
        }
        if to.write_all(part).is_err() {
            break;
        }
        let rate = shared.rate.load(Ordering::Relaxed);
        if let Some(micros) = (count as u64).saturating_mul(1_000_000).checked_div(rate) {
            rest(Duration::from_micros(micros));
        }
    }
    let _ = from.shutdown(Shutdown::Both);
    let _ = to.shutdown(Shutdown::Both);
}

/// As [`carry`], with many pieces on their way at once.
fn carry_far(mut from: &TcpStream, mut to: &TcpStream, shared: &Shared, distance: Duration) {
    let (sender, pieces) = mpsc::sync_channel::<(Instant, Vec<u8>)>(PIECES_UNDER_WAY);
    thread::scope(|scope| {
        scope.spawn(move || {
            for (due_at, piece) in pieces {
                rest(due_at.saturating_duration_since(Instant::now()));
                to.write_all(&piece).ok()?;
            }
            to.shutdown(Shutdown::Both).ok()
        });
        let mut piece = [0; PIECE_BYTES];
        while !shared.over.load(Ordering::Relaxed) {
            let part = match uninterrupted(|| from.read(&mut piece)) {
                Ok(count @ 1..) => piece.iter().take(count).copied().collect(),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => continue,
                Ok(0) | Err(_) => break,
            };
            if sender.send((Instant::now() + distance, part)).is_err() {
                break;
            }
        }
        drop(sender);
    });
}

#[allow(clippy::disallowed_methods)]
fn rest(time: Duration) {
    thread::sleep(time);
}
