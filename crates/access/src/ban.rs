//! Bans by user, client identifier or network.
//!
//! Owns: finding the ban that applies to a connection. Does not: remove ended bans; they merely stop applying.
//! Invariants: an IPv4 address is the same address when written as IPv6 (`::ffff:192.0.2.1`), in a ban and in a connection.
//! Limits: one lookup per prefix length, however many bans there are.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt;

use ipnet::{IpNet, Ipv4Net};

use crate::identity::Applicant;
use crate::name::Name;
use crate::wall_time::WallTime;

/// The clients that a ban refuses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BanTarget {
    /// Those with this principal, however it is proved.
    User(Name),
    /// Those with this client identifier.
    Client(Box<str>),
    /// Those that connect from this network.
    Network(IpNet),
}

/// A refusal that outranks every right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ban {
    /// The first second in which it no longer applies.
    pub until: WallTime,
}

#[derive(Debug, Default)]
pub(crate) struct Bans(BTreeMap<BanTarget, Ban>);

impl Bans {
    pub(crate) fn set(&mut self, target: BanTarget, ban: Option<Ban>) {
        let target = match target {
            BanTarget::Network(network) => BanTarget::Network(canonical(network)),
            BanTarget::User(_) | BanTarget::Client(_) => target,
        };
        match ban {
            Some(ban) => self.0.insert(target, ban),
            None => self.0.remove(&target),
        };
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BanTarget, &Ban)> {
        self.0.iter()
    }

    /// A ban that applies now.
    pub(crate) fn find(&self, applicant: &Applicant<'_>, now: WallTime) -> Option<BanTarget> {
        if self.0.is_empty() {
            return None;
        }
        let user = applicant.identity.principal().cloned().map(BanTarget::User);
        let client = BanTarget::Client(applicant.client_id.into());
        let host = applicant.address.map(|address| IpNet::from(address.to_canonical()));
        let networks = std::iter::successors(host, IpNet::supernet).map(BanTarget::Network);
        let mut targets = user.into_iter().chain([client]).chain(networks);
        targets.find(|target| self.0.get(target).is_some_and(|ban| now < ban.until))
    }
}

/// The one spelling under which a network is filed.
fn canonical(network: IpNet) -> IpNet {
    const MAPPED_PREFIX_BITS: u8 = 96;
    let network = network.trunc();
    match (network.addr().to_canonical(), network.prefix_len().checked_sub(MAPPED_PREFIX_BITS)) {
        (IpAddr::V4(address), Some(bits)) => Ipv4Net::new(address, bits).map_or(network, IpNet::V4),
        (IpAddr::V4(_) | IpAddr::V6(_), _) => network,
    }
}

impl fmt::Display for BanTarget {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BanTarget::User(name) => write!(formatter, "user {name}"),
            BanTarget::Client(client_id) => write!(formatter, "client {client_id:?}"),
            BanTarget::Network(network) => write!(formatter, "network {network}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Identity;

    #[test]
    fn network_ban_applies_however_the_network_and_the_address_are_written() {
        let check = |network: &str, address: &str, expected| {
            let mut bans = Bans::default();
            bans.set(BanTarget::Network(network.parse().unwrap()), Some(Ban { until: WallTime::NEVER }));
            let applicant =
                Applicant { identity: &Identity::Anonymous, client_id: "c", address: address.parse().ok() };
            assert_eq!(bans.find(&applicant, WallTime(0)).is_some(), expected, "{address} in {network}");
        };
        check("192.0.2.0/24", "192.0.2.77", true);
        check("192.0.2.9/24", "192.0.2.77", true);
        check("192.0.2.0/24", "::ffff:192.0.2.77", true);
        check("::ffff:192.0.2.0/120", "192.0.2.77", true);
        check("192.0.2.77/32", "192.0.2.77", true);
        check("0.0.0.0/0", "192.0.2.77", true);
        check("2001:db8::/32", "2001:db8::1", true);
        check("192.0.2.0/26", "192.0.2.77", false);
        check("::/0", "192.0.2.77", false);
        check("0.0.0.0/0", "a Unix socket", false);
    }
}
