//! Refuses endpoints to another mesh that would send topics in a loop.
//!
//! The settings of one node show only loops through one address. But each node of the other mesh
//! has its own, and each node here has its own settings. So an endpoint announces which topics it
//! carries to or from which mesh, and looks for the opposite direction.

use std::rc::Rc;
use std::time::Duration;

use zmesh_core::mesh::Instance;

use crate::config::{Endpoint, SocketType};
use crate::driver::Hub;
use crate::zmtp::greeting::{CLUSTER, INSTANCE, property_of};

/// How often an endpoint asks whether all nodes know its announcement. It waits as long again for
/// theirs, which arrive over other connections.
const POLL: Duration = Duration::from_millis(50);

/// A member that hangs must not keep the endpoint down.
const MOST_POLLS: u32 = 60;

/// The announced topics of a connection. They are retracted when this is dropped.
pub(super) struct Crossing {
    hub: Rc<Hub>,
    announced: Vec<String>,
}

/// Announces the topics of an endpoint, if `metadata` is that of a node. Fails if they make a loop.
pub(super) async fn announce(
    hub: &Rc<Hub>,
    endpoint: &Endpoint,
    metadata: &[u8],
) -> Result<Option<Crossing>, String> {
    let property = |name| String::from_utf8(property_of(metadata, name)?).ok();
    let (own, opposite) = match endpoint.pattern() {
        Some(SocketType::Pub) => ("import", "export"),
        Some(SocketType::Sub) => ("export", "import"),
        _ => return Ok(None),
    };
    let Some(cluster) = property(CLUSTER).filter(|it| it.len() <= 64) else {
        return Ok(None);
    };
    let node = property(INSTANCE)
        .and_then(|it| it.parse().ok())
        .map(Instance);
    if node.is_some_and(|it| hub.read(|core| core.mesh().is_live(it))) {
        return Err(
            "this is a node of the same mesh, so topics would go in a loop: remove the \
                    endpoint"
                .into(),
        );
    }
    let text = |direction: &str, prefix: &str| format!("{direction} {cluster:?} {prefix}");
    let prefixes = endpoint.mesh_prefixes();
    let refuse_loop = || {
        let others = hub.input(|core, now| core.endpoints(now).announced(&text(opposite, "")));
        let mut pairs = others
            .iter()
            .flat_map(|a| prefixes.iter().map(move |b| (&a[..], *b)));
        let Some((a, b)) = pairs.find(|(a, b)| a.starts_with(b) || b.starts_with(a)) else {
            return Ok(());
        };
        Err(format!(
            "topics that begin with {:?} would go in a loop, because this mesh also has an {opposite} \
             of them with the mesh {cluster:?}: choose prefixes that do not overlap, or give \
             different meshes different cluster names",
            a.max(b)
        ))
    };
    refuse_loop()?;
    let crossing = Crossing::new(hub, prefixes.iter().map(|it| text(own, it)).collect());
    crossing.wait_until_known().await;
    refuse_loop().map(|()| Some(crossing))
}

impl Crossing {
    fn new(hub: &Rc<Hub>, announced: Vec<String>) -> Self {
        for text in &announced {
            hub.input(|core, now| core.endpoints(now).announce(text));
        }
        let hub = Rc::clone(hub);
        Self { hub, announced }
    }

    async fn wait_until_known(&self) {
        let is_known = |text: &String| {
            self.hub
                .input(|core, now| core.endpoints(now).is_known(text))
        };
        for _ in 0..MOST_POLLS {
            let were_known = self.announced.iter().all(is_known);
            tokio::time::sleep(POLL).await;
            if were_known {
                return;
            }
        }
    }
}

impl Drop for Crossing {
    fn drop(&mut self) {
        for text in &self.announced {
            self.hub
                .input(|core, now| core.endpoints(now).retract(text));
        }
    }
}
