//! Token renewal on an open connection. Its channels and links hold clones of one [`Caller`], and the new
//! token's roles replace the old ones in all of them.

use std::borrow::Cow;
use std::sync::Arc;

use tokio::sync::watch;

use crate::{Caller, Callers};

/// Largest frame, request or list of headers with which a client logs in, bytes: the longest token that a
/// node accepts, and as much again.
pub const LOGIN_BYTES_MAX: usize = 32 * 1024;

#[derive(Debug)]
pub(crate) struct TokenRenewal {
    id: u128,
    /// `None` until the first renewal.
    newest: watch::Sender<Option<NewestToken>>,
}

#[derive(Debug)]
struct NewestToken {
    caller: Caller,
    /// This token or an earlier one had other roles than the first.
    have_roles_changed: bool,
}

impl Caller {
    /// Lets [`Self::renew`] reach the clones that are made from now on, if a token has proven the caller.
    /// The public fields stay those of the first token; [`Callers`] decides by the newest.
    #[must_use]
    pub fn renewable(mut self) -> Self {
        if self.name.as_ref().is_some_and(|name| name.starts_with("token:")) {
            let newest = watch::Sender::new(None);
            self.renewal = Some(Arc::new(TokenRenewal { id: rand::random(), newest }));
        }
        self
    }

    /// Replaces the roles and the lifetime. `false`: the caller is not renewable, or `newer` is another one.
    pub fn renew(&self, newer: &Self) -> bool {
        let Some(renewal) = self.renewal.as_ref().filter(|_| newer.identity() == self.identity()) else {
            return false;
        };
        renewal.newest.send_modify(|newest| {
            let had_changed = newest.as_ref().is_some_and(|token| token.have_roles_changed);
            *newest = Some(NewestToken {
                caller: Self { renewal: None, ..newer.clone() },
                have_roles_changed: had_changed || newer.name != self.name,
            });
        });
        true
    }

    /// The caller as its newest token proves it.
    #[must_use]
    pub fn current(&self) -> Cow<'_, Self> {
        let Some(renewal) = &self.renewal else { return Cow::Borrowed(self) };
        let is_vouched = self.name.as_ref().is_some_and(|name| name.starts_with("vouched:"));
        let newest = renewal.newest.borrow();
        match newest.as_ref() {
            Some(token) if is_vouched => Cow::Owned(token.caller.vouched()),
            Some(token) => Cow::Owned(token.caller.clone()),
            None => Cow::Borrowed(self),
        }
    }

    /// If so, the gateway must check its open streams: a node knows only the roles that each began with.
    #[must_use]
    pub fn have_roles_changed(&self) -> bool {
        let Some(renewal) = &self.renewal else { return false };
        let newest = renewal.newest.borrow();
        newest.as_ref().is_some_and(|token| token.have_roles_changed)
    }

    /// The name for a [`Sender`](crate::publish::Sender). Senders of one name use each other's clients, so
    /// a connection whose roles can change has a name of its own.
    #[must_use]
    pub fn sender_name(&self) -> Option<String> {
        match &self.renewal {
            Some(renewal) => Some(format!("{} {:x}", self.identity()?, renewal.id)),
            None => self.name.clone(),
        }
    }

    /// Waits like [`Self::ended`], but for whichever token is the newest.
    pub async fn last_token_ended(&self) -> &'static str {
        let mut renewals = self.subscribe();
        loop {
            let ended = self.current().ended();
            tokio::select! {
                biased;
                () = next_change(&mut renewals) => {}
                reason = ended => return reason,
            }
        }
    }

    fn subscribe(&self) -> Option<watch::Receiver<Option<NewestToken>>> {
        self.renewal.as_ref().map(|renewal| renewal.newest.subscribe())
    }
}

impl Callers {
    /// Waits like [`Self::wait_for_denial`], and checks again after each renewal of the caller's token.
    pub async fn wait_for_denial_of(&self, caller: &Caller, is_allowed: impl Fn() -> bool) {
        let mut renewals = caller.subscribe();
        let mut changes = self.directory().rule_changes();
        if renewals.is_none() && changes.is_none() {
            return std::future::pending().await;
        }
        while is_allowed() {
            tokio::select! {
                () = next_change(&mut renewals) => {}
                () = next_change(&mut changes) => {}
            }
        }
    }
}

async fn next_change<T>(values: &mut Option<watch::Receiver<T>>) {
    if let Some(values) = values
        && values.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use crate::Caller;

    const LIFETIME: Duration = Duration::from_secs(60);

    fn token(name: &str) -> Caller {
        Caller::proven(name, Some(Instant::now() + LIFETIME))
    }

    #[test]
    fn new_roles_reach_all_clones_and_no_other_connection() {
        let first = token("token:ann role:dev");
        let caller = first.clone().renewable();
        let other = first.clone().renewable();
        let vouched = caller.vouched();
        assert!(!caller.renew(&token("token:bob role:dev")));
        assert!(caller.renew(&first) && !caller.have_roles_changed());
        assert!(caller.renew(&token("token:ann role:ops")));
        assert_eq!(vouched.current().name.as_deref(), Some("vouched:token:ann role:ops"));
        assert_eq!(other.current().name, first.name);
        assert_ne!(other.sender_name(), caller.sender_name());
        assert!(caller.renew(&first) && caller.have_roles_changed(), "a stream may have begun between");
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_newest_token_ends_a_login() {
        let start = Instant::now();
        let caller = token("token:ann").renewable();
        let renew = async {
            sleep(LIFETIME / 2).await;
            assert!(caller.renew(&token("token:ann")));
            caller.revoked.cancel();
        };
        let (reason, ()) = tokio::join!(caller.last_token_ended(), renew);
        assert_eq!(reason, "credential expired");
        assert!(start.elapsed() >= LIFETIME + LIFETIME / 2);
    }
}
