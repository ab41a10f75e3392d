//! Addresses of the other nodes. The node's configuration takes precedence over the group's
//! membership.

use crate::raft::Membership;
use picket_core::membership::seat_of;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, PoisonError, RwLock};

/// A parsed `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// Never 0.
    pub port: u16,
}

/// Maximum length of a DNS name.
const HOST_BYTES_MAX: usize = 253;

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bad = || format!("`{text}` is not host:port");
        let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
        let port = port
            .parse()
            .ok()
            .filter(|port| *port != 0)
            .ok_or_else(bad)?;
        let host = match host.strip_prefix('[') {
            Some(inner) => inner
                .strip_suffix(']')
                .filter(|h| h.contains(':'))
                .ok_or_else(bad)?,
            None if host.contains(':') => {
                return Err(format!(
                    "`{text}` is not host:port: write an IPv6 address in brackets"
                ));
            }
            None => host,
        };
        let plain =
            |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b':' | b'%');
        if host.is_empty() || host.len() > HOST_BYTES_MAX || !host.bytes().all(plain) {
            return Err(bad());
        }
        Ok(Self {
            host: host.to_owned(),
            port,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// The current address of each node, read for every new connection. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AddressBook {
    /// Addresses from the node's configuration. They override those in the membership, because a
    /// restored or moved group may run at other addresses.
    configured: Arc<BTreeMap<u64, Address>>,
    members: Arc<RwLock<BTreeMap<u64, Address>>>,
}

impl AddressBook {
    /// Creates an address book from the configured addresses.
    ///
    /// # Errors
    /// Names the node whose address is not `host:port`.
    pub fn new(configured: &BTreeMap<u64, String>) -> Result<Self, String> {
        let read = |(id, text): (&u64, &String)| {
            text.parse()
                .map(|address| (*id, address))
                .map_err(|why| format!("node {id}: {why}"))
        };
        Ok(Self {
            configured: Arc::new(configured.iter().map(read).collect::<Result<_, _>>()?),
            members: Arc::default(),
        })
    }

    #[must_use]
    pub fn address_of(&self, node: u64) -> Option<Address> {
        let member = || {
            self.members
                .read()
                .unwrap_or_else(PoisonError::into_inner)
                .get(&node)
                .cloned()
        };
        self.configured.get(&seat_of(node)).cloned().or_else(member)
    }

    /// Returns the address of each seat in the node's configuration.
    #[must_use]
    pub fn configured(&self) -> BTreeMap<u64, String> {
        let seats = self.configured.iter();
        seats.map(|(seat, at)| (*seat, at.to_string())).collect()
    }

    /// Replaces the addresses learned from the previous Raft membership with those in `membership`.
    pub fn update_from_membership(&self, membership: &Membership) {
        // The API rejects invalid addresses, but logs of older versions may contain them.
        let members: BTreeMap<u64, Address> = membership
            .nodes()
            .filter_map(|(id, node)| Some((*id, node.addr.parse().ok()?)))
            .collect();
        // A follower may first call the others in an election.
        for (node, member) in &members {
            let address = self.configured.get(&seat_of(*node)).unwrap_or(member);
            picket_dns::remember(&address.host);
        }
        *self.members.write().unwrap_or_else(PoisonError::into_inner) = members;
    }

    /// Adds the address of one node, for a call made before the whole membership is known.
    pub fn add_member_address(&self, node: u64, address: &str) {
        if let Ok(address) = address.parse() {
            self.members
                .write()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(node, address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::BasicNode;

    #[test]
    fn parses_only_valid_host_and_port() {
        for (text, host, port) in [
            ("a.example:1", "a.example", 1),
            ("10.0.0.1:7001", "10.0.0.1", 7001),
            ("[::1]:65535", "::1", 65535),
            ("[fe80::1%eth0]:7", "fe80::1%eth0", 7),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.host.as_str(), address.port), (host, port));
            assert_eq!(address.to_string(), text);
        }
        for bad in [
            "",
            "a",
            "a:",
            ":1",
            "a:0",
            "a:65536",
            "a:x",
            "::1:7",
            "[::1]",
            "[a]:1",
            "[::1:7",
            "a b:1",
            "a/b:1",
            "https://a:1",
            "a@b:1",
        ] {
            assert!(bad.parse::<Address>().is_err(), "{bad}");
        }
        assert!(
            format!("{}:1", "a".repeat(HOST_BYTES_MAX + 1))
                .parse::<Address>()
                .is_err()
        );
    }

    #[test]
    fn configured_address_overrides_membership() {
        let book = AddressBook::new(&BTreeMap::from([(1, "configured:1".to_owned())])).unwrap();
        let nodes = |list: &[(u64, &str)]| {
            let nodes: BTreeMap<u64, BasicNode> = list
                .iter()
                .map(|(id, addr)| (*id, BasicNode::new(*addr)))
                .collect();
            Membership::new(vec![nodes.keys().copied().collect()], nodes).unwrap()
        };
        let at = |id| book.address_of(id).map(|a| a.to_string());
        assert_eq!((at(1), at(2)), (Some("configured:1".into()), None));
        book.update_from_membership(&nodes(&[(1, "log:1"), (2, "log:2"), (3, "no address")]));
        assert_eq!(
            (at(1), at(2), at(3)),
            (Some("configured:1".into()), Some("log:2".into()), None)
        );
        book.update_from_membership(&nodes(&[(4, "log:4")]));
        assert_eq!(
            (at(1), at(2), at(4)),
            (Some("configured:1".into()), None, Some("log:4".into()))
        );
        assert!(
            AddressBook::new(&BTreeMap::from([(1, "nowhere".to_owned())]))
                .unwrap_err()
                .contains("node 1")
        );
    }
}
