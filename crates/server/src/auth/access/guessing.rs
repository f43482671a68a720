//! Throttles password guessing, for each pair of a user name and a network.
//!
//! There is no lockout: attempts wait for their turn. The wait comes before the check, even for the right
//! password, because a guesser would treat any delay as a failure and disconnect. Other users at the same
//! address, the same user elsewhere, and connections that are already authenticated do not wait.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use crate::status;

/// Number of consecutive wrong passwords that cause no delay.
const FREE_GUESS_COUNT: u32 = 10;
/// The interval between further guesses. One guess is also forgiven per interval.
const GUESS_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait behind other attempts.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum number of histories, in addition to those of attempts in progress.
const HISTORY_COUNT_MAX: usize = 16_384;
/// Number of recent wrong passwords that a history remembers.
const WRONG_COUNT_MAX: usize = 4;
/// Maximum number of remembered authenticated connections. When it is reached, all are forgotten.
const PROVEN_COUNT_MAX: usize = 65_536;

/// One login attempt with a password.
#[derive(Clone, Copy)]
pub(super) struct PasswordAttempt<'a> {
    pub(super) name: &'a str,
    pub(super) password: &'a str,
    /// The stored hash; `None` if there is no such user.
    pub(super) hashed: Option<&'a str>,
    pub(super) address: Option<SocketAddr>,
}

/// Throttles login attempts. It keeps only keyed hashes, so a long name costs no memory, and nobody can craft
/// a collision.
#[derive(Default)]
pub(super) struct GuessThrottle {
    hasher: RandomState,
    /// The history of each pair of user and network.
    histories: Mutex<HashMap<u64, SharedGuessHistory>>,
    /// The hash of the password that was right, for each pair of user and connection.
    proven: Mutex<HashMap<u64, u64>>,
}

type SharedGuessHistory = Arc<tokio::sync::Mutex<GuessHistory>>;

struct GuessHistory {
    /// When all guesses so far are forgiven.
    forgiven_at: Instant,
    /// The latest wrong passwords.
    wrong: VecDeque<u64>,
}

impl GuessThrottle {
    /// Waits for the attempt's turn, and then for `check`, which says whether the password is right.
    ///
    /// # Errors
    /// `OVERLOADED` when too many attempts wait, or the error of `check`.
    pub(super) async fn run(
        &self,
        attempt: PasswordAttempt<'_>,
        check: impl Future<Output = Result<bool, Status>>,
    ) -> Result<bool, Status> {
        let guess = self.hasher.hash_one((attempt.password, attempt.hashed));
        let connection = self.hasher.hash_one((attempt.name, attempt.address));
        if self.check_proven(connection, guess) {
            return check.await;
        }
        let shared = self.history_of(attempt);
        let mut history = timeout(TURN_WAIT_MAX, shared.lock()).await.map_err(|_| {
            status::overloaded("too many login attempts for this user from this network", GUESS_INTERVAL)
        })?;
        // A client that retries an outdated password learns nothing new, and must not delay instances that
        // have the new one.
        if history.wrong.contains(&guess) {
            drop(history);
            return check.await;
        }
        let before = history.forgiven_at;
        let allowance = GUESS_INTERVAL * FREE_GUESS_COUNT;
        if before > Instant::now() + allowance {
            sleep_until(before - allowance).await;
        }
        // The guess counts in advance, in case the client hangs up during the check.
        history.forgiven_at = before.max(Instant::now()) + GUESS_INTERVAL;
        let is_right = check.await?;
        if is_right {
            history.forgiven_at = before;
            self.remember_proven(connection, guess);
        } else {
            history.wrong.truncate(WRONG_COUNT_MAX - 1);
            history.wrong.push_front(guess);
        }
        Ok(is_right)
    }

    /// A digest of the address, or with IPv6 of its /64 network, which one machine may have to itself.
    pub(super) fn network_of(&self, address: Option<SocketAddr>) -> u64 {
        self.hasher.hash_one(address.map(|address| match address.ip().to_canonical() {
            IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() & (u128::MAX << 64))),
            ip => ip,
        }))
    }

    /// Whether this connection has already authenticated with this password. A different password ends the
    /// exemption, since another client may have reused the connection's port.
    fn check_proven(&self, connection: u64, guess: u64) -> bool {
        let mut proven = self.proven.lock();
        let is_proven = proven.get(&connection) == Some(&guess);
        if !is_proven {
            proven.remove(&connection);
        }
        is_proven
    }

    fn remember_proven(&self, connection: u64, guess: u64) {
        let mut proven = self.proven.lock();
        if proven.len() >= PROVEN_COUNT_MAX {
            proven.clear();
        }
        proven.insert(connection, guess);
    }

    fn history_of(&self, attempt: PasswordAttempt<'_>) -> SharedGuessHistory {
        let key = self.hasher.hash_one((attempt.name, self.network_of(attempt.address)));
        let mut histories = self.histories.lock();
        if histories.len() >= HISTORY_COUNT_MAX {
            evict_half(&mut histories);
        }
        let empty = || GuessHistory { forgiven_at: Instant::now(), wrong: VecDeque::new() };
        Arc::clone(histories.entry(key).or_insert_with(|| Arc::new(tokio::sync::Mutex::new(empty()))))
    }
}

/// Evicts the histories with the fewest guesses, so that a flood of names does not clear a guesser's.
fn evict_half(histories: &mut HashMap<u64, SharedGuessHistory>) {
    let mut idle: Vec<(Instant, u64)> = histories
        .iter_mut()
        .filter_map(|(key, history)| Some((Arc::get_mut(history)?.get_mut().forgiven_at, *key)))
        .collect();
    idle.sort_unstable();
    for (_, key) in idle.iter().take(HISTORY_COUNT_MAX / 2) {
        histories.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt as _;
    use futures::future::join_all;

    use super::*;

    const HERE: &str = "192.0.2.1:1";

    fn attempt<'a>(name: &'a str, password: &'a str, address: &str) -> PasswordAttempt<'a> {
        PasswordAttempt { name, password, hashed: None, address: Some(address.parse().unwrap()) }
    }

    /// Whether the attempt had to wait, on the paused clock.
    async fn waits(throttle: &GuessThrottle, name: &str, password: &str, address: &str) -> bool {
        let start = Instant::now();
        let is_right = password == "right";
        let outcome = throttle.run(attempt(name, password, address), ready(Ok(is_right))).await;
        assert_eq!(outcome.unwrap(), is_right);
        !start.elapsed().is_zero()
    }

    async fn guess(throttle: &GuessThrottle) {
        for count in 0..25 {
            assert_eq!(waits(throttle, "ann", &count.to_string(), HERE).await, count > FREE_GUESS_COUNT);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_are_slowed_and_lock_nobody_out() {
        let throttle = GuessThrottle::default();
        assert!(!waits(&throttle, "ann", "right", "192.0.2.1:2").await);
        guess(&throttle).await;
        assert!(!waits(&throttle, "ann", "right", "192.0.2.1:2").await, "an open connection");
        assert!(!waits(&throttle, "ann", "right", "192.0.2.2:1").await, "another address");
        assert!(!waits(&throttle, "bob", "right", HERE).await, "another user");
        assert!(waits(&throttle, "ann", "right", HERE).await, "a lucky guess");
        assert!(!waits(&throttle, "ann", "one", HERE).await);
        assert!(waits(&throttle, "ann", "two", HERE).await, "a login forgives nothing");
    }

    #[tokio::test(start_paused = true)]
    async fn an_outdated_password_counts_once() {
        let throttle = GuessThrottle::default();
        for _ in 0..100 {
            assert!(!waits(&throttle, "ann", "outdated", HERE).await);
        }
        assert!(!waits(&throttle, "ann", "right", HERE).await);
    }

    #[tokio::test(start_paused = true)]
    async fn neither_hanging_up_nor_many_connections_buy_guesses() {
        let throttle = GuessThrottle::default();
        for _ in 0..=FREE_GUESS_COUNT {
            assert!(throttle.run(attempt("ann", "x", HERE), pending()).now_or_never().is_none());
        }
        let ports: Vec<String> = (1..100).map(|port| format!("192.0.2.1:{port}")).collect();
        let all = ports.iter().map(|from| throttle.run(attempt("ann", from, from), ready(Ok(false))));
        assert!(join_all(all).await.iter().flatten().count() <= 6);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_names_is_bounded_and_clears_no_guesser() {
        let throttle = GuessThrottle::default();
        guess(&throttle).await;
        for name in 0..2 * HISTORY_COUNT_MAX {
            assert!(!waits(&throttle, &name.to_string(), "x", HERE).await);
        }
        assert!(throttle.histories.lock().len() <= HISTORY_COUNT_MAX);
        assert!(waits(&throttle, "ann", "x", HERE).await);
    }

    #[test]
    fn a_machine_is_one_network_however_it_is_addressed() {
        let throttle = GuessThrottle::default();
        let network = |address: &str| throttle.network_of(Some(address.parse().unwrap()));
        assert_eq!(network("[2001:db8::1]:1"), network("[2001:db8::2]:2"));
        assert_ne!(network("[2001:db8::1]:1"), network("[2001:db8:0:1::1]:1"));
        assert_eq!(network("[::ffff:192.0.2.1]:2"), network(HERE));
    }
}
