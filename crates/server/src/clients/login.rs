//! The login of one connection: the check that is underway, or the exchange that waits for the client.
//!
//! Owns: both, between two steps. Does not: check anything; `access::logins` does.
//! Invariants: dropping it cancels the check. A connection that is not logging in holds one empty pointer.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use quorate_node::client::{Login, Verdict};

use crate::access::logins::examiner::{Answer, Examiner, Exchange};
use crate::access::wall_time;
use crate::clients::context::ClientContext;

/// The state of a connection's login or re-authentication.
#[derive(Default)]
pub struct LoginSteps(Option<Box<Step>>);

enum Step {
    Checking(Pin<Box<dyn Future<Output = Answer> + Send>>),
    Challenged(Exchange),
}

impl LoginSteps {
    /// Begins to check what the client has offered.
    pub fn begin(&mut self, login: Login, shared: Arc<ClientContext>) {
        let exchange = match self.0.take().map(|step| *step) {
            Some(Step::Challenged(exchange)) => Some(exchange),
            Some(Step::Checking(_)) | None => None,
        };
        let check = async move {
            let examiner = Examiner {
                access: &shared.access,
                threads: &shared.handshake_threads,
                metrics: &shared.metrics,
                calendar: wall_time,
            };
            examiner.answer(login, exchange).await
        };
        self.0 = Some(Box::new(Step::Checking(Box::pin(check))));
    }

    /// The verdict on the step that was begun. Pending for ever while there is none.
    pub fn poll_verdict(&mut self, context: &mut Context<'_>) -> Poll<Box<Verdict>> {
        let Some(Step::Checking(check)) = self.0.as_deref_mut() else { return Poll::Pending };
        let (verdict, exchange) = ready!(check.as_mut().poll(context));
        self.0 = exchange.map(|exchange| Box::new(Step::Challenged(exchange)));
        Poll::Ready(Box::new(verdict))
    }
}
