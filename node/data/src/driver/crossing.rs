//! Announces to all members which topics a connection carries to or from another mesh.

use super::Driver;
use crate::settings::{Endpoint, MAX_RULES, SocketType};

/// The maximum size of the description that an endpoint sends to another mesh. Prefixes that do not
/// fit are left out.
const MAX_DESCRIPTION_BYTES: usize = 2 << 10;

/// Which way topics cross, seen from this mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Import,
    Export,
}

/// The announced topics of a connection. They are retracted when this is dropped.
pub(crate) struct Crossing<'a> {
    driver: &'a Driver,
    announced: Vec<String>,
}

impl Direction {
    /// Returns `None` if the endpoint carries no topics.
    pub(crate) fn of(endpoint: &Endpoint) -> Option<Self> {
        match endpoint.pattern()? {
            SocketType::Pub => Some(Self::Import),
            SocketType::Sub => Some(Self::Export),
            _ => None,
        }
    }

    pub(crate) fn opposite(self) -> Self {
        match self {
            Self::Import => Self::Export,
            Self::Export => Self::Import,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Import => "import",
            Self::Export => "export",
        }
    }

    /// The announcement of a prefix that crosses this way.
    pub(crate) fn text(self, cluster: &str, prefix: &str) -> String {
        format!("{} {cluster:?} {prefix}", self.name())
    }
}

impl<'a> Crossing<'a> {
    pub(crate) fn new(
        driver: &'a Driver,
        direction: Direction,
        cluster: &str,
        prefixes: &[&str],
    ) -> Self {
        let announced: Vec<String> = prefixes
            .iter()
            .map(|it| direction.text(cluster, it))
            .collect();
        for text in &announced {
            driver.input(|core, now| core.endpoints(now).announce(text));
        }
        Self { driver, announced }
    }

    /// The description that an endpoint sends to its peer, in case the peer is a node of another
    /// mesh: the direction as the peer sees it, this cluster's name, and the prefixes. A zero byte
    /// ends each field.
    pub(crate) fn encode_description(endpoint: &Endpoint, cluster: &str) -> String {
        let Some(direction) = Direction::of(endpoint) else {
            return String::new();
        };
        let mut description = format!("{}\0{cluster}\0", direction.opposite().name());
        for prefix in endpoint.program_prefixes() {
            if description.len() + prefix.len() < MAX_DESCRIPTION_BYTES && !prefix.contains('\0') {
                description.extend([prefix, "\0"]);
            }
        }
        description
    }

    /// Announces the topics that an endpoint of another mesh has described. See
    /// [`Crossing::encode_description`].
    pub(crate) fn from_description(driver: &'a Driver, description: &[u8]) -> Option<Self> {
        let description = str::from_utf8(description)
            .ok()
            .filter(|it| it.len() <= MAX_DESCRIPTION_BYTES)?;
        let fields: Vec<&str> = description
            .split_terminator('\0')
            .take(2 + MAX_RULES)
            .collect();
        let [direction, cluster, prefixes @ ..] = &fields[..] else {
            return None;
        };
        let direction = [Direction::Import, Direction::Export]
            .into_iter()
            .find(|it| it.name() == *direction)?;
        if cluster.len() > 64 {
            return None;
        }
        Some(Self::new(driver, direction, cluster, prefixes))
    }

    /// Whether all reachable members have received the announcements.
    pub(crate) fn is_known(&self) -> bool {
        let mut all = self.announced.iter();
        self.driver
            .input(|core, now| all.all(|text| core.endpoints(now).is_known(text)))
    }
}

impl Drop for Crossing<'_> {
    fn drop(&mut self) {
        for text in &self.announced {
            self.driver
                .input(|core, now| core.endpoints(now).retract(text));
        }
    }
}
