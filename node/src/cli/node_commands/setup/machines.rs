//! The machines of a new cluster, and the names and zones of their nodes.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use client_commands::exit::UsageError;
use ring::{Address, Zone, with_default_port};

/// A machine, as the operator has named it.
#[derive(Debug, Clone)]
pub(super) struct Machine {
    /// What the operator has written. It names the directory of the machine's files.
    pub(super) given: String,
    pub(super) address: Address,
}

/// The node of a machine.
#[derive(Debug)]
pub(super) struct PlannedNode {
    pub(super) machine: Machine,
    pub(super) name: String,
    pub(super) zone: String,
}

impl FromStr for Machine {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ".-_:[]".contains(letter);
        let is_valid = text.chars().all(is_plain) && !text.starts_with(['.', '-']);
        let address = Address::new(with_default_port(text))
            .ok()
            .filter(|_| is_valid);
        let address =
            address.ok_or("expected a DNS name or an IP address, with an optional :PORT")?;
        let given = text.to_owned();
        let machine = Self { given, address };
        // No DNS name ends with a number, so this is a mistyped IP address.
        let last = machine
            .without_port()
            .rsplit('.')
            .next()
            .unwrap_or_default();
        if machine.ip().is_none() && last.parse::<u64>().is_ok() {
            return Err("this is not a valid IP address");
        }
        Ok(machine)
    }
}

impl Machine {
    /// Returns its DNS name or IP address, without the port.
    pub(super) fn without_port(&self) -> &str {
        self.address.as_str().rsplit_once(':').unwrap_or_default().0
    }

    /// Returns where its node listens: on all interfaces, unless it is on a loopback address.
    pub(super) fn listen_address(&self) -> SocketAddr {
        let port = self.address.as_str().rsplit(':').next();
        let port = port.and_then(|port| port.parse().ok()).unwrap_or_default();
        let ip = match self.ip() {
            Some(ip) if ip.is_loopback() => ip,
            Some(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Some(IpAddr::V4(_)) | None => Ipv4Addr::UNSPECIFIED.into(),
        };
        SocketAddr::new(ip, port)
    }

    fn ip(&self) -> Option<IpAddr> {
        self.without_port().trim_matches(['[', ']']).parse().ok()
    }

    /// Returns the first label of its DNS name, or its IP address.
    fn short_name(&self) -> &str {
        let whole = self.without_port();
        match self.ip() {
            Some(_) => whole,
            None => whole.split('.').next().unwrap_or(whole),
        }
    }
}

/// Gives each machine a node. The zones are used in turn; without any, each node has its own.
pub(super) fn plan(machines: &[Machine], zones: &[Zone]) -> Result<Vec<PlannedNode>, UsageError> {
    let mut seen = BTreeSet::new();
    let mut names = machines.iter().map(Machine::without_port);
    if let Some(twice) = names.find(|name| !seen.insert(name.to_ascii_lowercase())) {
        return Err(UsageError(format!(
            "{twice} is named twice; nothing was written: each node needs a machine of its own. \
             `starling demo` runs a cluster on one machine"
        )));
    }
    let short_names: BTreeSet<&str> = machines.iter().map(Machine::short_name).collect();
    let node = |(index, machine): (usize, &Machine)| {
        let name = match short_names.len() == machines.len() {
            true => machine.short_name(),
            false => machine.without_port(),
        };
        let zone = zones.iter().cycle().nth(index);
        PlannedNode {
            machine: machine.clone(),
            name: name.to_owned(),
            zone: zone.map_or_else(|| format!("zone-{}", index + 1), ToString::to_string),
        }
    };
    Ok(machines.iter().enumerate().map(node).collect())
}

#[cfg(test)]
mod tests {
    use super::{Machine, Zone, plan};

    fn planned(machines: &[&str], zones: &[&str]) -> Option<Vec<String>> {
        let machines: Vec<Machine> = machines.iter().map(|text| text.parse().unwrap()).collect();
        let zones: Vec<Zone> = zones.iter().map(|zone| Zone::new(*zone).unwrap()).collect();
        let nodes = plan(&machines, &zones).ok()?.into_iter();
        let described = nodes.map(|node| {
            format!(
                "{} {} {}",
                node.name,
                node.zone,
                node.machine.listen_address()
            )
        });
        Some(described.collect())
    }

    #[test]
    fn nodes_get_short_names_while_those_differ() {
        assert_eq!(
            planned(&["kv-1.example", "10.0.0.2:9", "fd00::3"], &["a", "b"]).unwrap(),
            [
                "kv-1 a 0.0.0.0:7401",
                "10.0.0.2 b 0.0.0.0:9",
                "[fd00::3] a [::]:7401"
            ]
        );
        assert_eq!(
            planned(&["kv.east", "kv.west"], &[]).unwrap(),
            ["kv.east zone-1 0.0.0.0:7401", "kv.west zone-2 0.0.0.0:7401"]
        );
        assert_eq!(planned(&["kv-1", "KV-1:7402"], &[]), None);
    }

    #[test]
    fn paths_and_mistyped_addresses_are_refused() {
        for text in [
            "",
            "..",
            "../etc",
            "a/b",
            "kv-1,kv-2",
            "root@kv-1",
            "kv-1:port",
            "10.0.0.256",
            "10.0.2:7401",
            "10.0.0.2.7401",
        ] {
            assert!(text.parse::<Machine>().is_err(), "{text}");
        }
    }
}
