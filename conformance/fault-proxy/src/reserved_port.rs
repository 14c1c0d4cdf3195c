//! [`ReservedPort`]: a port for a server of another project.

use std::{io, net::SocketAddr};

use tokio::net::TcpSocket;

/// A free TCP port of `127.0.0.1`, for a server that cannot choose one itself.
///
/// On Linux, the system does not select the port for any other socket while this value exists. The
/// server can use it again and again, if it sets `SO_REUSEADDR`, as almost all servers do. On other
/// systems, another process can take the port while no server uses it.
#[derive(Debug)]
pub struct ReservedPort {
    address: SocketAddr,
    /// Has the port, but does not listen.
    _socket: Option<TcpSocket>,
}

impl ReservedPort {
    /// Reserves a port that the system selects.
    ///
    /// # Errors
    /// Returns an error if no port is free, or if the process has too many open files.
    pub fn new() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        let address = socket.local_addr()?;
        // Other systems would refuse the server, although this socket does not listen.
        let socket = cfg!(target_os = "linux").then_some(socket);
        Ok(Self { address, _socket: socket })
    }

    /// Returns the address with the port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}
