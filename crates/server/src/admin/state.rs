//! The parts of the node that the admin routes use.

use std::path::Path;
use std::sync::Arc;

use quorate_node::node::{NodeStatus, Operation};
use quorate_state::NodeId;
use tokio::sync::{Semaphore, oneshot, watch};

use crate::access::Access;
use crate::admin::error::ApiError;
use crate::admin::reload::Reloader;
use crate::disk::backup::views::{BackupViews, PartReader};
use crate::disk::founding::Settings;
use crate::inbox::Inbox;
use crate::inbox::operations::{OperationError, Operations};
use crate::inbox::question::{NoAnswer, Question, ask_bounded};
use crate::inquiry::context::InquiryContext;
use crate::net::peer::Links;
use crate::net::site::links::SiteLinks;
use crate::process::clock::Clock;
use crate::process::logging::LogLevel;
use crate::status::diagnostics::Diagnostics;
use crate::status::metrics::Metrics;
use crate::status::metrics::process::ProcessFigures;
use crate::status::resources::Resources;
use crate::watch::health::Health;
use crate::worker::client_settings::ClientSettings;
use crate::worker::router::Router;

/// What the routes need.
#[derive(Clone)]
pub struct AdminState {
    /// Who may do what.
    pub access: Arc<Access>,
    /// Identity of this node.
    pub node: NodeId,
    /// Monotonic time.
    pub clock: Clock,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox<Question>>,
    /// Links to peers; `None` on a single node.
    pub links: Option<Arc<Links>>,
    /// Links to the other site and the arbiter.
    pub site_links: Arc<SiteLinks>,
    /// `site.name`.
    pub site_name: Option<Arc<str>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Settings for new client connections.
    pub client_settings: Arc<ClientSettings>,
    /// Operator requests that wait for the cluster's decision.
    pub operations: Arc<Operations>,
    /// This node's parts of a running backup.
    pub backup_views: Arc<BackupViews>,
    /// Free memory, disk space and file descriptors.
    pub resources: Arc<Resources>,
    /// Records kept for operators.
    pub diagnostics: Arc<Diagnostics>,
    /// Becomes true when the node stops.
    pub stopping: watch::Sender<bool>,
    /// Routes and mailboxes.
    pub router: Arc<Router>,
    /// Readiness and liveness.
    pub health: Arc<Health>,
    /// Asks this node and its peers.
    pub inquiry: Arc<InquiryContext>,
    /// Cluster name.
    pub cluster_name: Arc<str>,
    /// Cluster identity, as text.
    pub cluster_id: Arc<str>,
    /// What backups are taken with.
    pub backups: Arc<Backups>,
    /// Node name.
    pub node_name: Arc<str>,
    /// Its zone; empty for none.
    pub zone: Arc<str>,
    /// Where figures of the process are read.
    pub process: ProcessFigures,
    /// The current log filter.
    pub log: Arc<LogLevel>,
    /// Reads the configuration again.
    pub reloader: Arc<Reloader>,
    /// `secrets.key_file`.
    pub key_file: Option<Arc<Path>>,
    /// Places for tests of the publisher's servers.
    pub server_tests: Arc<Semaphore>,
}

impl AdminState {
    /// Asks the worker.
    pub async fn ask<T>(&self, question: impl FnOnce(oneshot::Sender<T>) -> Question) -> Result<T, NoAnswer> {
        ask_bounded(&self.inbox, question).await
    }

    pub(super) async fn status(&self) -> Result<NodeStatus, ApiError> {
        Ok(self.ask(Question::Status).await?)
    }

    pub(super) async fn operate(&self, operation: Operation, refused: &'static str) -> Result<(), ApiError> {
        let carried_out = self.operations.carry_out(&self.inbox, operation).await;
        carried_out.map_err(|error| match error {
            OperationError::Refused(why) => {
                ApiError::conflict(refused, why, "`quorate status` shows the nodes and their state")
            }
            OperationError::Undecided | OperationError::Busy => ApiError::unavailable(
                "undecided",
                error.to_string(),
                "check whether the change took effect, then retry: repeating the request is safe",
            ),
        })
    }
}

/// What backups are taken with.
pub struct Backups {
    pub(super) settings: Settings,
    pub(super) parts: PartReader,
    pub(super) alone: Arc<tokio::sync::Mutex<()>>,
}

impl Backups {
    /// For a node of a cluster with these settings.
    pub fn new(settings: Settings, parts: PartReader) -> Backups {
        Backups { settings, parts, alone: Arc::default() }
    }
}
