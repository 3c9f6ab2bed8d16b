//! Updates the worker pools of an owner when nodes come and go.

use std::collections::BTreeMap;

use super::{Pools, pass_on};
use crate::invariants::invariant;
use crate::mesh::Instance;
use crate::services::context::Context;

impl Pools {
    /// Nodes have gone, or services have other owners. Sends waiting requests to the new owners.
    pub(in crate::services) fn handle_topology(&mut self, context: &mut Context) {
        self.forget_gone(context);
        self.pass_on_questions(context);
        let mut passed_on = BTreeMap::new();
        for (service, pool) in &mut self.pools {
            if !pool.queue.is_empty() && context.owner_of(service) != context.me {
                passed_on.insert(service.clone(), std::mem::take(&mut pool.queue));
            }
        }
        for (service, queue) in passed_on {
            let owner = context.owner_of(&service);
            for request in queue {
                self.release(&request);
                pass_on(context, owner, &service, request);
            }
        }
    }

    /// Removes the workers of nodes that are no longer live, and drops the waiting requests that
    /// came from those nodes.
    fn forget_gone(&mut self, context: &mut Context) {
        let me = context.me;
        let live = context.mesh.live().clone();
        let is_gone = |node: Instance| node != me && !live.contains(&node);
        self.keep_nodes(context, |node| !is_gone(node));

        for pool in self.pools.values_mut() {
            pool.granted.keep_nodes(|node| !is_gone(node));
            pool.queue.retain(|request| {
                let is_lost = is_gone(Instance(request.id.requester));
                if is_lost {
                    self.waiting -= 1;
                    self.bytes -= request.cost();
                }
                !is_lost
            });
        }

        self.pools.retain(|_, pool| !pool.is_empty());
        invariant("the owner counts each waiting request", || {
            self.waiting == self.pools.values().map(|it| it.queue.len()).sum::<usize>()
        });
        invariant("only waiting requests take room at the owner", || {
            (self.waiting() == 0) == (self.bytes == 0)
        });
    }

    /// Removes the workers of the nodes for which `stays` is false.
    pub(super) fn keep_nodes(&mut self, context: &mut Context, stays: impl Fn(Instance) -> bool) {
        let mut changed = BTreeMap::new();
        for (service, pool) in &mut self.pools {
            if pool.workers.keep_nodes(&stays) {
                changed.insert(service, pool);
            }
        }
        for (service, pool) in changed {
            pool.granted.revoke(context, service);
        }
    }
}
