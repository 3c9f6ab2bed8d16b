//! The nodes of a client, and the search for one that accepts a connection.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zmesh_handshake::curve::cipher::Cipher;
use zmesh_handshake::greeting::{self, ENDPOINT, INSTANCE, MAX_NAME_BYTES};
use zmesh_handshake::handshake::{HandshakeError, Keys, connect_with};
use zmesh_zmtp::frames::{FrameLimits, WIDEST};

use crate::ErrorKind::{BadOption, Denied, Timeout, WrongKey};
use crate::options::Observer;
use crate::{Error, Result};

/// Allows for one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that hangs or joins accepts connections, but does not greet.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// A node that dies in a handshake looks like one that refuses the key, but only once.
const REFUSALS: u32 = 2;

pub(super) type Reader = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// How far a client has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Running,
    /// Workers accept nothing new.
    Stopped,
    Closed,
}

/// What the links of a client share. Invariant: there is an address, and the phase only advances.
#[derive(Debug)]
pub(crate) struct Nodes {
    addresses: Vec<String>,
    keys: Option<Keys>,
    /// The node that was found last. New links begin there.
    preferred: AtomicUsize,
    /// Each link has a receiver until it has ended.
    pub(super) phase: watch::Sender<Phase>,
    /// The first loss that an ended link has not reported.
    pub(super) loss: OnceLock<Error>,
    pub(super) observer: Observer,
    pub(super) runtime: Handle,
}

impl Nodes {
    pub(crate) fn new(list: &str, keys: Option<Keys>, observer: Observer) -> Result<Self> {
        let mut addresses = Vec::new();
        for given in list.split(',').map(str::trim) {
            let address = given.strip_prefix("tcp://").unwrap_or(given).to_string();
            let is_tcp = address.rsplit_once(':').is_some_and(|(host, port)| {
                !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok()
            });
            if !(is_tcp || cfg!(unix) && address.starts_with("ipc://")) {
                let text = format!("{given:?} is no address of a node: write HOST:PORT");
                return Err(BadOption.because(text));
            }
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let outside = |_| BadOption.because("build the client within a tokio runtime");
        Ok(Self {
            addresses,
            keys,
            preferred: AtomicUsize::new(0),
            phase: watch::Sender::new(Phase::Running),
            loss: OnceLock::new(),
            observer,
            runtime: Handle::try_current().map_err(outside)?,
        })
    }

    pub(crate) fn count(&self) -> usize {
        self.addresses.len()
    }

    pub(crate) fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    pub(crate) fn advance(&self, phase: Phase) {
        self.phase.send_modify(|it| *it = phase.max(*it));
    }

    /// Waits until all links have ended.
    pub(crate) async fn ended(&self) -> Result<()> {
        self.phase.closed().await;
        self.loss.get().cloned().map_or(Ok(()), Err)
    }
}

/// A connection after its handshake.
pub(super) struct Opened {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    pub(super) cipher: Option<Cipher>,
    pub(super) peer: Peer,
}

/// The other side of a connection.
pub(super) struct Peer {
    pub(super) index: usize,
    pub(super) address: String,
    pub(super) limits: FrameLimits,
    pub(super) answers_pings: bool,
}

/// How a link connects.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(super) nodes: Arc<Nodes>,
    choice: Range<usize>,
    socket_type: &'static str,
    property: Option<(&'static str, Vec<u8>)>,
    /// The process behind each address, or 0, if links must not share one.
    instances: Arc<[AtomicU64]>,
}

impl Dialer {
    pub(crate) fn new(nodes: &Arc<Nodes>, socket_type: &'static str) -> Self {
        Self {
            nodes: Arc::clone(nodes),
            choice: 0..nodes.count(),
            socket_type,
            property: None,
            instances: Arc::default(),
        }
    }

    /// Adds a property to the handshake, if it fits.
    pub(crate) fn with(mut self, name: &'static str, value: &[u8]) -> Self {
        self.property = (value.len() <= MAX_NAME_BYTES).then(|| (name, value.to_vec()));
        self
    }

    /// One dialer for each address. Two of them never connect to the same node, where subscribers
    /// with one name would replace each other.
    pub(crate) fn each(mut self) -> impl Iterator<Item = Self> {
        self.instances = self.choice.clone().map(|_| AtomicU64::new(0)).collect();
        // A node answers this property with its instance.
        let all = self.with(ENDPOINT, b"");
        all.choice.clone().map(move |index| Self {
            choice: index..index + 1,
            ..all.clone()
        })
    }

    /// Notes the node behind an address. Returns false if another link has it.
    fn claim(&self, index: usize, metadata: &[u8]) -> bool {
        let Some(own) = self.instances.get(index) else {
            return true;
        };
        let text = greeting::property_of(metadata, INSTANCE).unwrap_or_default();
        let instance = String::from_utf8_lossy(&text).parse().unwrap_or(0);
        own.store(instance, Ordering::SeqCst);
        let same = self
            .instances
            .iter()
            .filter(|it| it.load(Ordering::SeqCst) == instance);
        let is_free = instance == 0 || same.count() == 1;
        if !is_free {
            own.store(0, Ordering::SeqCst);
        }
        is_free
    }

    /// Tries the nodes in turn, beginning after the one that was `lost`. After each round, it
    /// reports why none has accepted.
    pub(super) async fn search(self, lost: Option<usize>, report: impl Fn(Error)) -> Opened {
        let (count, preferred) = (self.choice.len(), &self.nodes.preferred);
        let first = lost.map_or(preferred.load(Ordering::Relaxed), |it| it + 1);
        self.claim(self.choice.start, &[]);
        let (mut refusals, mut patience) = (0, HANDSHAKE_TIMEOUT);
        loop {
            let mut errors = Vec::new();
            for index in (first..first + count).map(|it| self.choice.start + it % count) {
                match self.open(index, patience).await {
                    Ok(opened) if count == 1 => return opened,
                    Ok(opened) => {
                        preferred.store(index, Ordering::Relaxed);
                        return opened;
                    }
                    Err(error) => errors.push(error),
                }
            }
            let is_refusal = |it: &&Error| it.kind() != Timeout;
            // The node that has accepted the client before may only be restarting.
            let is_final = lost.is_none() || errors.iter().all(|it| is_refusal(&it));
            let refusal = errors.iter().find(is_refusal).filter(|_| is_final);
            refusals = refusal.map_or(0, |_| REFUSALS.min(refusals + 1));
            report(match refusal {
                Some(error) if refusals == REFUSALS || error.kind() == Denied => error.clone(),
                _ => {
                    let reasons = Vec::from_iter(errors.iter().map(Error::text)).join("; ");
                    Timeout.because(format!("no node answers ({reasons}): check the addresses"))
                }
            });
            // The line may be slow.
            patience = (2 * patience).min(4 * HANDSHAKE_TIMEOUT);
            pause().await;
        }
    }

    async fn open(&self, index: usize, patience: Duration) -> Result<Opened> {
        let address = self.nodes.addresses[index].clone();
        let failed = |why: &dyn std::fmt::Display| Timeout.because(format!("{address}: {why}"));
        let (mut reader, mut writer) = connect(&address).await.map_err(|it| failed(&it))?;
        let properties = Vec::from_iter(self.property.iter().map(|it| (it.0, &it.1[..])));
        let mut stream = tokio::io::join((&mut reader).take(u64::MAX), &mut writer);
        let keys = self.nodes.keys.clone();
        let shaken = connect_with(&mut stream, self.socket_type, &properties, keys);
        let shaken = timeout(patience, shaken).await;
        // A node closes without a reason, but greets first unless it is full or leaving.
        let has_greeted = stream.reader().limit() < u64::MAX;
        let shaken = shaken.map_err(|_| failed(&"it hangs, or is joining the mesh"))?;
        let (remote, cipher, metadata) = shaken.map_err(|error| match error {
            HandshakeError::Refused(reason) => Denied.because(reason),
            HandshakeError::Closed(_) if !has_greeted => {
                failed(&"it is stopping, has reached max-connections, or is down behind a proxy")
            }
            HandshakeError::Closed(_) | HandshakeError::Encryption => WrongKey.because(format!(
                "{address}: {error}. Check the key and the server key with `zmesh doctor`"
            )),
            _ => failed(&error),
        })?;
        if !self.claim(index, &metadata) {
            drop((reader, writer));
            sleep(HANDSHAKE_TIMEOUT).await;
            return Err(failed(&"another address leads to the same node"));
        }
        let peer = Peer {
            index,
            address,
            limits: greeting::limits(&[b"\x05READY", &metadata[..]].concat()).unwrap_or(WIDEST),
            answers_pings: remote.answers_pings,
        };
        Ok(Opened {
            reader,
            writer,
            cipher,
            peer,
        })
    }
}

/// Waits before another attempt. The time varies, so that clients do not return all at once.
pub(super) async fn pause() {
    sleep(Duration::from_millis(rand::random_range(100..250))).await;
}

/// Looks the name up each time, because a node can return with another address.
async fn connect(address: &str) -> io::Result<(Reader, Writer)> {
    #[cfg(unix)]
    if let Some(path) = address.strip_prefix("ipc://") {
        let (reader, writer) = tokio::net::UnixStream::connect(path).await?.into_split();
        return Ok((Box::new(reader), Box::new(writer)));
    }
    let mut last = io::Error::other("the name has no address");
    for address in lookup_host(address).await? {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            // TCP can connect a socket to itself while nothing listens on a local port.
            Ok(Ok(stream)) if stream.local_addr()? == address => {
                last = io::ErrorKind::ConnectionRefused.into();
            }
            Ok(Ok(stream)) => {
                stream.set_nodelay(true)?;
                let (reader, writer) = stream.into_split();
                return Ok((Box::new(reader), Box::new(writer)));
            }
            Ok(Err(error)) => last = error,
            Err(_) => last = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(last)
}
