//! Inquiries: questions about sessions, subscriptions and retained messages that any node can put to any other.
//!
//! Owns: asking and answering. Does not: speak HTTP or merge the answers of several nodes; see `admin::gather`.
//! Invariants: a node that does not know an inquiry says so. Limits: `INQUIRIES_AT_ONCE_MAX` are answered at once.

pub mod context;
pub mod decision;
pub mod disconnects;
pub mod flows;
pub mod local;
pub mod message;
pub mod session;
pub mod session_findings;
pub mod usage;
mod users;
pub mod walk;

use std::sync::Arc;

use quorate_node::peer::PeerMessage;
use quorate_state::NodeId;
use tokio::task::JoinSet;

use crate::inquiry::context::{InquiryContext, ask_peer};
use crate::inquiry::message::{Answer, Inquiry};
use crate::limits::INQUIRIES_AT_ONCE_MAX;
use crate::peers::inquiries::PeerInquiry;

/// Asks a node, this one or another; `None` when it cannot be reached or does not answer in time.
pub async fn ask(context: &InquiryContext, node: NodeId, inquiry: Inquiry) -> Option<Answer> {
    if node == context.node {
        return Some(local::answer(context, inquiry).await);
    }
    ask_peer(context, node, inquiry).await
}

/// Answers other nodes until the node stops.
pub async fn run(context: Arc<InquiryContext>) {
    let Some(mut receiver) = context.inquiries.take_queue() else { return };
    let mut answering: JoinSet<()> = JoinSet::new();
    loop {
        let came = tokio::select! {
            came = receiver.recv(), if answering.len() < INQUIRIES_AT_ONCE_MAX => came,
            Some(_) = answering.join_next() => continue,
        };
        let Some(PeerInquiry { from, number, body }) = came else { return };
        let context = context.clone();
        answering.spawn(async move {
            let answer = match serde_json::from_slice(&body) {
                Ok(inquiry) => local::answer(&context, inquiry).await,
                Err(error) => {
                    tracing::debug!(peer = from.0, %error, "cannot decode a peer's inquiry");
                    Answer::Unknown
                }
            };
            let Ok(body) = serde_json::to_vec(&answer) else { return };
            let message = PeerMessage::InquiryAnswer { number, body: body.into() };
            if let Some(links) = &context.links {
                let _asked_again_when_lost = links.forward(from, |out| message.encode(out));
            }
        });
    }
}
