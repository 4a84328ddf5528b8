//! Portions of a bulk purge. Each is committed before the next begins, so clients are served in between.
//!
//! Ending a session costs every replica more the more it holds, and a page of large ones would stop all workers for seconds.
//! Invariants: the portions are the sessions, in order. Limits: `PURGE_PORTION_MAX`, or one larger session.
//! See: docs/decisions/0113-bulk-requests-run-in-steps.md.

use quorate_api::SessionSummary;
use quorate_state::limits::MESSAGES_PER_SUBSCRIPTION;
use tokio::time::Instant;

use crate::limits::PURGE_PORTION_MAX;

/// Has `purge` end the sessions of a page. Gives how many it ended and, if `end` came before the last portion, the client
/// identifier after which to go on.
pub async fn purge_page<E, F: Future<Output = Result<u64, E>>>(
    sessions: &[SessionSummary],
    end: Instant,
    purge: impl Fn(&[SessionSummary]) -> F,
) -> Result<(u64, Option<String>), E> {
    let mut ended = 0;
    let mut portions = portions(sessions, |session| session).into_iter().peekable();
    while let Some(portion) = portions.next() {
        ended += purge(portion).await?;
        if portions.peek().is_some() && Instant::now() >= end {
            return Ok((ended, portion.last().map(|session| session.client_id.clone())));
        }
    }
    Ok((ended, None))
}

/// Splits rows, each about one session, into portions.
pub fn portions<T>(rows: &[T], session: impl Fn(&T) -> &SessionSummary) -> Vec<&[T]> {
    let (mut portions, mut rest) = (Vec::new(), rows);
    while !rest.is_empty() {
        let sums = rest.iter().scan(0, |sum, row| {
            *sum += cost(session(row));
            Some(*sum)
        });
        let (portion, later) = rest.split_at(sums.take_while(|sum| *sum <= PURGE_PORTION_MAX).count().max(1));
        portions.push(portion);
        rest = later;
    }
    portions
}

/// As a partition counts the sessions that expire.
fn cost(session: &SessionSummary) -> u64 {
    1 + session.subscriptions + (session.queued_messages + session.inflight) / MESSAGES_PER_SUBSCRIPTION
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sessions by their subscriptions and queued messages, and the length of each portion.
    #[track_caller]
    fn check(sessions: &[(u64, u64)], expected: &[usize]) {
        let session = |&(subscriptions, queued_messages)| SessionSummary {
            subscriptions,
            queued_messages,
            ..SessionSummary::default()
        };
        let sessions: Vec<SessionSummary> = sessions.iter().map(session).collect();
        let portions = portions(&sessions, |session| session);
        assert_eq!(portions.iter().map(|portion| portion.len()).collect::<Vec<_>>(), expected);
        assert_eq!(portions.concat(), sessions);
    }

    #[test]
    fn portion_has_as_many_sessions_as_fit_and_at_least_one() {
        check(&[], &[]);
        check(&[(0, 0); 1025], &[1024, 1]);
        check(&[(255, 0); 9], &[4, 4, 1]);
        check(&[(0, 511 * MESSAGES_PER_SUBSCRIPTION); 3], &[2, 1]);
        check(&[(1, 0), (10_000, 0), (1, 0), (1, 0)], &[1, 1, 2]);
    }

    #[tokio::test]
    async fn slow_page_ends_after_the_last_session_that_was_purged() {
        let session = |number: u64| SessionSummary {
            client_id: number.to_string(),
            subscriptions: PURGE_PORTION_MAX / 2 - 1,
            ..SessionSummary::default()
        };
        let sessions: Vec<SessionSummary> = (1..=7).map(session).collect();
        let purge = |portion: &[SessionSummary]| std::future::ready(Ok::<_, ()>(portion.len() as u64));
        let (now, later) = (Instant::now(), Instant::now() + std::time::Duration::from_secs(3600));
        assert_eq!(purge_page(&sessions, later, purge).await, Ok((7, None)));
        assert_eq!(purge_page(&sessions, now, purge).await, Ok((2, Some("2".to_owned()))));
        assert_eq!(purge_page(&sessions[6..], now, purge).await, Ok((1, None)));
    }
}
