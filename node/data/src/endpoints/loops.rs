//! Refuses endpoints to another mesh that would send topics in a loop.
//!
//! One node's settings reveal only the loops that use a single address. But each node of the other
//! mesh has its own address, and every node of both meshes has its own settings. So both ends of a
//! connection announce its topics, and a new connection checks for announcements in the opposite
//! direction.

use std::time::Duration;

use zmesh_core::mesh::Instance;

use crate::driver::{Crossing, Direction, Driver};
use crate::settings::Endpoint;
use crate::zmtp::greeting::{CLUSTER, INSTANCE, property_of};

/// How often an endpoint checks whether all nodes know its announcement. It then waits one more
/// interval for the other nodes' announcements, which arrive over other connections.
const POLL: Duration = Duration::from_millis(50);

/// Limits the wait, because a member that hangs must not keep the endpoint down.
const MAX_POLLS: u32 = 60;

const OWN_MESH: &str =
    "this is a node of the same mesh, so topics would go in a loop: remove the endpoint";

/// Announces the topics of an endpoint, if `metadata` shows that its peer is a node. Fails if the
/// topics would form a loop.
pub(super) async fn announce_topics<'a>(
    driver: &'a Driver,
    endpoint: &Endpoint,
    metadata: &[u8],
) -> Result<Option<Crossing<'a>>, String> {
    let property = |name| String::from_utf8(property_of(metadata, name)?).ok();
    let cluster = property(CLUSTER).filter(|it| it.len() <= 64);
    let (Some(direction), Some(cluster)) = (Direction::of(endpoint), cluster) else {
        return Ok(None);
    };
    let node = property(INSTANCE).and_then(|it| it.parse().ok());
    if node.is_some_and(|it| driver.read(|core| core.mesh().is_live(Instance(it)))) {
        return Err(OWN_MESH.into());
    }

    let prefixes = endpoint.mesh_prefixes();
    refuse_loop(driver, direction.opposite(), &cluster, &prefixes)?;
    let crossing = Crossing::new(driver, direction, &cluster, &prefixes);
    for _ in 0..MAX_POLLS {
        let was_known = crossing.is_known();
        tokio::time::sleep(POLL).await;
        if was_known {
            break;
        }
    }
    refuse_loop(driver, direction.opposite(), &cluster, &prefixes)?;
    Ok(Some(crossing))
}

/// Fails if some of these prefixes already cross in this direction.
fn refuse_loop(
    driver: &Driver,
    direction: Direction,
    cluster: &str,
    prefixes: &[&str],
) -> Result<(), String> {
    let start = direction.text(cluster, "");
    let others = driver.input(|core, now| core.endpoints(now).announced(&start));
    let Some((a, b)) = others
        .iter()
        .flat_map(|a| prefixes.iter().map(move |b| (&a[..], *b)))
        .find(|(a, b)| a.starts_with(b) || b.starts_with(a))
    else {
        return Ok(());
    };
    Err(format!(
        "topics that begin with {:?} would go in a loop, because this mesh also has an {} of them \
         with the mesh {cluster:?}: choose prefixes that do not overlap, or give different meshes \
         different cluster names",
        a.max(b),
        direction.name()
    ))
}
