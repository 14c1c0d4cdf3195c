//! [`Network`]: hosts in network namespaces, whose packets can be dropped or delayed.

use std::{
    io::Write,
    process::{self, Command, Stdio},
};

pub(crate) const HOSTS: usize = 3;

/// A network with three hosts. This process can reach all of them.
pub(crate) struct Network {
    /// The start of the names of all interfaces.
    name: String,
    subnet: String,
}

impl Network {
    /// Returns `None` if the user may not create networks.
    pub(crate) fn new() -> Option<Self> {
        let id = process::id();
        let network = Self { name: format!("lh{id}"), subnet: format!("198.18.{}", id % 256) };
        let Self { name, subnet } = &network;
        let mut commands = format!(
            "link add {name} type bridge\naddress add {subnet}.1/24 dev {name}\nlink set {name} up\n"
        );
        for host in 0..HOSTS {
            commands += &format!(
                "netns add {name}-{host}\n\
                 link add {name}v{host} type veth peer name eth0 netns {name}-{host}\n\
                 link set {name}v{host} master {name} up\n"
            );
        }
        let is_allowed = ip(&["-batch", "-"], &commands);
        if !is_allowed {
            leasehold_testkit::skip("networks", "install iproute2, and run it as root");
            return None;
        }
        for host in 0..HOSTS {
            let address = network.address(host);
            // The last command lets packets wait a minute for the address of a gateway.
            let commands = format!(
                "address add {address}/24 dev eth0\n\
                 link set lo up\n\
                 link set eth0 address {} up\n\
                 ntable change name arp_cache dev eth0 mcast_probes 60\n",
                hardware_address(host)
            );
            assert!(network.ip_on(host, &commands));
        }
        Some(network)
    }

    pub(crate) fn address(&self, host: usize) -> String {
        format!("{}.{}", self.subnet, 10 + host)
    }

    /// Runs `ip` with these commands on a host.
    fn ip_on(&self, host: usize, commands: &str) -> bool {
        ip(&["-netns", &format!("{}-{host}", self.name), "-batch", "-"], commands)
    }

    /// Returns a command that runs `command` on a host.
    pub(crate) fn on_host(&self, host: usize, command: &Command) -> Command {
        // `ip netns exec` would also copy the mounts. The file systems of other tests would then
        // stay busy.
        let mut on_host = Command::new("nsenter");
        on_host.arg(format!("--net=/run/netns/{}-{host}", self.name));
        on_host.arg(command.get_program()).args(command.get_args());
        if let Some(directory) = command.get_current_dir() {
            on_host.current_dir(directory);
        }
        on_host
    }

    /// Drops what one host sends to another.
    pub(crate) fn cut(&self, from: usize, to: usize) {
        // No host has this hardware address.
        let command = format!("neigh replace {} lladdr 02:00:00:00:00:01 dev eth0\n", self.address(to));
        assert!(self.ip_on(from, &command));
    }

    pub(crate) fn repair(&self, from: usize, to: usize) {
        assert!(self.ip_on(from, &format!("neigh delete {} dev eth0\n", self.address(to))));
    }

    /// Starts to queue what one host sends to another.
    pub(crate) fn start_queue(&self, from: usize, to: usize) {
        assert!(self.ip_on(from, &format!("route add {} via {}\n", self.address(to), self.gateway(to))));
    }

    /// Adds no further packets to the queue.
    pub(crate) fn end_queue(&self, from: usize, to: usize) {
        assert!(self.ip_on(from, &format!("route delete {}\n", self.address(to))));
    }

    /// Delivers the packets in the queue.
    pub(crate) fn deliver_queue(&self, from: usize, to: usize) {
        let (gateway, receiver) = (self.gateway(to), hardware_address(to));
        let commands =
            format!("neigh replace {gateway} lladdr {receiver} dev eth0\nneigh delete {gateway} dev eth0\n");
        assert!(self.ip_on(from, &commands));
    }

    /// Returns an address that no host has. Linux queues the packets that are routed through it.
    fn gateway(&self, host: usize) -> String {
        self.address(HOSTS + host)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for host in 0..HOSTS {
            ip(&["netns", "delete", &format!("{}-{host}", self.name)], "");
        }
        ip(&["link", "delete", &self.name], "");
    }
}

fn hardware_address(host: usize) -> String {
    format!("02:00:00:00:01:{host:02x}")
}

/// Runs `ip`. Returns whether it was successful.
fn ip(arguments: &[&str], input: &str) -> bool {
    let command = Command::new("ip").args(arguments).stdin(Stdio::piped()).stderr(Stdio::null()).spawn();
    let Ok(mut process) = command else { return false };
    // If it has failed already, it does not read everything.
    _ = process.stdin.take().unwrap().write_all(input.as_bytes());
    process.wait().unwrap().success()
}
