//! Collects a client's recent disconnects from all nodes.

use quorate_state::NodeId;

use crate::inquiry::ask;
use crate::inquiry::context::InquiryContext;
use crate::inquiry::message::{Answer, Inquiry};
use crate::limits::CONTEST_WINDOW;
use crate::status::disconnects::{Contest, EndSeen};

/// The last ends of a client on all nodes that answer, newest first, each with its node.
pub async fn of_cluster(context: &InquiryContext, client_id: &str) -> Vec<(NodeId, EndSeen)> {
    let mut ends = of_peers(context, client_id).await;
    ends.extend(
        context
            .diagnostics
            .disconnects
            .of_client(client_id, context.clock.now())
            .into_iter()
            .map(|end| (context.node, end)),
    );
    ends.sort_by_key(|(_, end)| end.ago_ms);
    ends
}

/// As [`of_cluster`], without this node.
async fn of_peers(context: &InquiryContext, client_id: &str) -> Vec<(NodeId, EndSeen)> {
    let peers = context.links.as_ref().map(|links| links.connected()).unwrap_or_default();
    let answers = peers.into_iter().map(|node| async move {
        match ask(context, node, Inquiry::Ends { client_id: client_id.to_owned() }).await {
            Some(Answer::Ends(ends, _)) => ends.into_iter().map(|end| (node, end)).collect(),
            _ => Vec::new(),
        }
    });
    futures_util::future::join_all(answers).await.into_iter().flatten().collect()
}

/// Puts the address of the other side into a contest when that side connects to another node.
pub async fn find_rival(context: &InquiryContext, contest: &mut Contest) {
    let window = u64::try_from(CONTEST_WINDOW.as_millis()).unwrap_or(u64::MAX);
    let ends = of_peers(context, &contest.client_id).await;
    let rival = ends
        .into_iter()
        .filter(|(_, end)| end.taken_over && end.ago_ms < window)
        .min_by_key(|(_, end)| end.ago_ms);
    if let Some((node, end)) = rival {
        contest.addresses.truncate(1);
        contest.addresses.push(format!("{} at {}", end.address, context.diagnostics.history.name(node)));
    }
}
