//! Relays: a member copies the bytes of a connection between two others.
//!
//! The request is a ZMTP handshake on the relay's link port. After that, the connection behaves
//! like a direct connection to the target, so encryption, numbering and resending stay end to end.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use zmesh_core::mesh::Instance;

use super::timing::{CONNECT_TIMEOUT, within};
use crate::driver::{Access, Driver};
use crate::zmtp::handshake::{self, HandshakeError, Pending};

/// The socket type of both sides of the request.
pub(super) const RELAY: &str = "RELAY";

/// The properties of the request: the target's instance, and one of its ports.
const TARGET: &str = "X-Target";
const PORT: &str = "X-Port";

/// The most connections that a node relays. This is enough if the node is the only one that reaches
/// 50 other members, and leaves room for its own links. A larger mesh needs several relays for such
/// a network partition.
const MAX_RELAYED: usize = 3072;

/// The reason with which a full relay refuses a request. Dialers recognize this text, so it is part
/// of the protocol.
pub(super) const FULL: &str = "the relay has too many connections";

/// The most bytes that a relay buffers in each direction. An idle connection has no buffer.
const BUFFER_BYTES: usize = 32 << 10;

/// Ends an idle connection, in case both of its hosts are gone. No HTTP request between nodes takes
/// this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(70);

/// A port of the target.
#[derive(Clone, Copy, Debug)]
pub enum Port {
    Link,
    /// For HTTP in a mesh without a key.
    Client,
}

impl Port {
    fn name(self) -> &'static [u8] {
        match self {
            Self::Link => b"link",
            Self::Client => b"client",
        }
    }
}

/// Connects to a port of the target through a relay.
pub async fn connect(
    relay: Access,
    target: Instance,
    port: Port,
) -> Result<TcpStream, HandshakeError> {
    let mut stream = TcpStream::connect(relay.address).await?;
    super::socket::configure(&stream)?;
    let target = target.0.to_le_bytes();
    let request = [(TARGET, &target[..]), (PORT, port.name())];
    handshake::connect_with(&mut stream, RELAY, &request, relay.keys).await?;
    Ok(stream)
}

/// The address to relay a request to, or why the request is declined. The address is always on a
/// host where a member has answered this node's hello.
pub(super) fn resolve_destination(
    driver: &Driver,
    request: &Pending,
) -> Result<SocketAddr, &'static str> {
    const NO_LINK: &str = "the relay has no direct link to this member";
    let target = request.property(TARGET).ok_or(NO_LINK)?;
    let target = Instance(u64::from_le_bytes(target.try_into().map_err(|_| NO_LINK)?));
    if !driver.read_dialing(|dialing| dialing.relays_to(target, driver.now())) {
        return Err(NO_LINK);
    }
    // The missing link comes first, because it helps the dialer to see that the target has ended.
    if driver.relaying.get() >= MAX_RELAYED {
        return Err(FULL);
    }

    let mut address = driver.access(target).ok_or(NO_LINK)?.address;
    let port = request.property(PORT).unwrap_or_default();
    if port == Port::Client.name() && !driver.guards.borrow().is_closed() {
        let port = driver.read_dialing(|dialing| {
            let (_, port) = dialing.target(target)?.client.rsplit_once(':')?;
            port.parse().ok()
        });
        address.set_port(port.ok_or(NO_LINK)?);
    } else if port != Port::Link.name() {
        return Err("the relay only connects to link ports");
    }
    Ok(address)
}

/// Copies bytes both ways, until both sides have closed or one fails.
pub(super) async fn serve(
    driver: &Driver,
    mut dialer: TcpStream,
    to: SocketAddr,
) -> io::Result<()> {
    driver.relaying.set(driver.relaying.get() + 1);
    let copied = async {
        let mut target = within(CONNECT_TIMEOUT, TcpStream::connect(to)).await?;
        super::socket::configure(&target)?;
        let (from_dialer, to_dialer) = dialer.split();
        let (from_target, to_target) = target.split();
        tokio::try_join!(
            copy(driver, from_dialer, to_target),
            copy(driver, from_target, to_dialer)
        )
    };
    let copied = copied.await;
    driver.relaying.set(driver.relaying.get() - 1);
    copied.map(drop)
}

async fn copy(driver: &Driver, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
    while within(IDLE_TIMEOUT, from.peek(&mut [0])).await? > 0 {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        let count = from.read_buf(&mut buffer).await?;
        within(IDLE_TIMEOUT, to.write_all(&buffer)).await?;
        driver
            .relayed_bytes
            .set(driver.relayed_bytes.get() + count as u64);
        if count == BUFFER_BYTES {
            // Let the relay's own clients have their turn.
            tokio::task::yield_now().await;
        }
    }
    to.shutdown().await
}
