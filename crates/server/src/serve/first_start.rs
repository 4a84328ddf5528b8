//! The first start on an empty disk: found a cluster, or join the one that is running.
//!
//! Owns: the choice and the retries. Does not: speak the protocols; see `peers::bootstrap` and `peers::join`.

use std::sync::Arc;
use std::time::Duration;

use quorate_config::Config;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::disk::data_dir::{BootError, DataFolder};
use crate::disk::founding::{Founding, FoundingError, Settings, hex};
use crate::net::hello::{Fingerprint, Hello, Member};
use crate::net::peer::{Links, PeerPlace};
use crate::peers::bootstrap;
use crate::peers::join::{self, JoinRequest, Joined};
use crate::serve::error::StartError;
use crate::serve::sockets::Addresses;
use crate::status::startup::StartupStatus;

/// Pause before joining is tried again.
const JOIN_PAUSE: Duration = Duration::from_millis(500);

/// How a node without a founding file gets one.
pub(super) struct FirstStart<'a> {
    pub config: &'a Config,
    pub settings: &'a Settings,
    pub own: Hello,
    pub links: Option<&'a Arc<Links>>,
    pub addresses: &'a Addresses,
    /// The only cluster that it may join, if it was in one before.
    pub cluster: Option<Fingerprint>,
    pub waiting: &'a StartupStatus,
}

/// What a first start came to.
enum FirstState {
    Founded(Vec<Member>),
    Joined(Box<Joined>),
}

impl FirstStart<'_> {
    /// Founds or joins, unless `stop` becomes true first. Returns the founding, and the peers of a node that joined.
    pub fn run(
        &self,
        folder: &mut DataFolder,
        runtime: &Handle,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(Founding, Vec<PeerPlace>), StartError> {
        let state = runtime.block_on(async {
            tokio::select! {
                state = self.decide() => state.map_err(StartError::Boot),
                _ = stop.wait_for(|stop| *stop) => Err(StartError::Stopped),
            }
        })?;
        Ok(self.carry_out(folder, state)?)
    }

    /// Agrees with the other first nodes, or joins when the cluster runs already.
    async fn decide(&self) -> Result<FirstState, BootError> {
        let Some(links) = self.links else { return Ok(FirstState::Founded(bootstrap::alone(&self.own))) };
        match bootstrap::agree(links, &self.own, self.settings, self.waiting).await {
            Ok(members) => Ok(FirstState::Founded(members)),
            Err(FoundingError::Unknown { cluster }) => {
                tracing::info!(cluster, "the cluster is running and does not know this disk: asking to join");
                Ok(FirstState::Joined(Box::new(self.join(links).await)))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Asks until the cluster lets the node in: a lost node of the same name must be declared down first.
    pub async fn join(&self, links: &Arc<Links>) -> Joined {
        let request = JoinRequest {
            peer: self.config.peer.as_ref().map(|peer| peer.advertise.clone()).unwrap_or_default(),
            mqtt: self.addresses.mqtt(),
            admin: self.addresses.admin_url(),
            zone: self.config.node.zone.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            level: quorate_state::LEVEL,
            answers_as: hex(&links.own_disk()),
        };
        let mut told = String::new();
        loop {
            let error = match join::join(links, &self.own, self.settings, self.cluster, &request).await {
                Ok(joined) => return joined,
                Err(error) => error.to_string(),
            };
            if told != error {
                tracing::warn!(error, "the cluster does not let the node join yet: retrying");
                self.waiting.tell(format!("the cluster does not let the node join yet: {error}"));
                told = error;
            }
            tokio::time::sleep(JOIN_PAUSE).await;
        }
    }

    /// Makes the decision durable; gives the founding, and the peers of a node that joined.
    fn carry_out(
        &self,
        folder: &mut DataFolder,
        state: FirstState,
    ) -> Result<(Founding, Vec<PeerPlace>), BootError> {
        match state {
            FirstState::Founded(members) => {
                let founding = Founding::new(self.settings.clone(), &members);
                folder.found(founding.clone(), &self.config.storage)?;
                if let Some(backup) = founding.settings().restored() {
                    tracing::info!(backup, "the cluster starts from a restored backup");
                }
                tracing::info!(members = members.len(), cluster_id = %hex(&founding.cluster_id()), "cluster founded");
                Ok((founding, Vec::new()))
            }
            FirstState::Joined(joined) => {
                folder.take_identity(joined.id, joined.founding.clone(), &self.config.storage)?;
                tracing::info!(
                    node_id = joined.id.0,
                    "node has joined and is waiting for its first snapshot"
                );
                Ok((joined.founding, joined.peers))
            }
        }
    }
}
