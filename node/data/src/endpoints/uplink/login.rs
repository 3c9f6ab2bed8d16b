//! Limits login attempts at a proxy that refuses them, because many refusals lock an account.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::failure::{Cause, Failure};
use crate::settings::Password;

/// The time without attempts after a refused login.
const PAUSE: Duration = Duration::from_secs(5 * 60);
const PAUSE_NOTICE: &str =
    "To avoid locking the account, the edge tries again only after 5 minutes or a reload";

/// The pause after the first refusal of a password that has worked before. The proxy may just have
/// lost its user directory, and the uplink's sessions can resume for 30 s.
const SHORT_PAUSE: Duration = Duration::from_secs(20);
const SHORT_PAUSE_NOTICE: &str = "This password has worked before, so the edge tries again in 20 s";

/// How long a login waits for the answer to the previous one. Proxies delay a refusal by up to 2 s,
/// but take far longer to report a dead host.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);

/// How the proxy has answered the logins of earlier rounds.
#[derive(Debug, Default)]
pub(super) struct Logins {
    /// The password with which the latest uplink was opened. Cleared when the proxy refuses a
    /// login.
    accepted: Option<Password>,
    pause: Option<Pause>,
}

#[derive(Debug)]
struct Pause {
    error: String,
    until: Instant,
}

impl Logins {
    pub(super) fn note_accepted(&mut self, password: Option<Password>) {
        self.accepted = password;
    }

    /// Begins a pause. Returns `error`, extended by a sentence that says when the edge tries again.
    pub(super) fn note_refused(
        &mut self,
        password: Option<&Password>,
        error: &str,
        now: Instant,
    ) -> String {
        let has_worked = self.accepted.take().is_some_and(|it| Some(&it) == password);
        let (time, notice) = if has_worked {
            (SHORT_PAUSE, SHORT_PAUSE_NOTICE)
        } else {
            (PAUSE, PAUSE_NOTICE)
        };
        let error = format!("{error}. {notice}");
        self.pause = Some(Pause {
            error: error.clone(),
            until: now + time,
        });
        error
    }

    /// Fails with the last refusal while its pause lasts.
    pub(super) fn may_try(&self, now: Instant) -> Result<(), String> {
        match &self.pause {
            Some(pause) if now < pause.until => Err(pause.error.clone()),
            _ => Ok(()),
        }
    }

    pub(super) fn end_pause(&mut self) {
        self.pause = None;
    }
}

/// Lets the attempts of one round log in one after the other, until one is refused.
#[derive(Debug, Default)]
pub(super) struct Turns {
    refusal: Mutex<Option<Failure>>,
    longest_wait_ms: AtomicU64,
}

impl Turns {
    /// The longest time that a login has waited for its turn.
    pub(super) fn longest_wait(&self) -> Duration {
        Duration::from_millis(self.longest_wait_ms.load(Relaxed))
    }

    /// Runs one login at a time. After a wrong login, later calls fail with the same error without
    /// trying. A call that waits longer than [`TURN_TIMEOUT`] runs out of turn.
    pub(super) async fn run_in_turn(
        &self,
        login: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let began = Instant::now();
        let turn = timeout(TURN_TIMEOUT, self.refusal.lock()).await;
        self.longest_wait_ms
            .fetch_max(began.elapsed().as_millis() as u64, Relaxed);

        let Ok(mut refusal) = turn else {
            return login.await;
        };
        if let Some(refusal) = &*refusal {
            return Err(refusal.clone());
        }

        let result = login.await;
        if let Err(failure) = &result
            && failure.cause == Cause::WrongLogin
        {
            *refusal = Some(failure.clone());
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::task::yield_now;

    use super::*;

    /// The seconds of the pause after a refusal.
    fn pause(logins: &mut Logins, password: &Password) -> u64 {
        let now = Instant::now();
        logins.note_refused(Some(password), "refused", now);
        let is_over = |it: &u64| logins.may_try(now + Duration::from_secs(*it)).is_ok();
        (0..3600).find(is_over).unwrap()
    }

    #[test]
    fn only_a_password_that_has_worked_is_repeated_soon_and_only_once() {
        let [old, new] = ["old", "new"].map(Password::from);
        let mut logins = Logins::default();
        assert_eq!(pause(&mut logins, &old), 300);

        logins.note_accepted(Some(old.clone()));
        assert_eq!(pause(&mut logins, &old), 20);
        assert_eq!(pause(&mut logins, &old), 300);

        logins.note_accepted(Some(old));
        assert_eq!(pause(&mut logins, &new), 300);
    }

    /// How many of a round's three logins are sent, if each fails.
    async fn sent(cause: Cause) -> usize {
        let (turns, sent) = (Turns::default(), Cell::new(0));
        let attempt = || {
            turns.run_in_turn(async {
                sent.set(sent.get() + 1);
                yield_now().await;
                Err(cause.with("it fails".into()))
            })
        };
        let results = tokio::join!(attempt(), attempt(), attempt());
        assert_eq!(results.2.unwrap_err().cause, cause);
        sent.get()
    }

    #[tokio::test]
    async fn a_round_sends_no_login_beside_one_that_is_refused() {
        assert_eq!(sent(Cause::WrongLogin).await, 1);
        assert_eq!(sent(Cause::Other).await, 3);
    }

    #[tokio::test]
    async fn a_login_without_an_answer_does_not_stop_the_next() {
        let turns = Turns::default();
        let next = tokio::select! {
            biased;
            never = turns.run_in_turn(std::future::pending()) => never,
            next = turns.run_in_turn(async { Ok(()) }) => next,
        };
        assert!(next.is_ok() && turns.longest_wait() >= TURN_TIMEOUT);
    }
}
