//! The state of an edge's uplink, and the reports about uplinks.

use std::rc::Rc;

use tokio::sync::Notify;
use zmesh_core::core::{ClientKind, UplinkStatus};
use zmesh_core::output::EdgeChange;
use zmesh_core::text;
use zmesh_core::wire::edges::waits::Wait;
use zmesh_core::wire::edges::{Backlog, KnownEdge};

use super::Driver;
use crate::report::EventKind;
use crate::text::printable;
use crate::zmtp::CloseReason;
use crate::{report, settings};

#[derive(Debug)]
pub(crate) struct UplinkState {
    pub(crate) settings: settings::Uplink,
    pub(crate) last_error: Option<String>,
    /// Notified when the node has joined its mesh. A node of an edge becomes ready only after it
    /// has also tried the uplink.
    pub(crate) joined: Rc<Notify>,
    /// Notified after a reload of the settings, which makes the next attempt to connect due.
    pub(crate) reloaded: Rc<Notify>,
    /// Like `reloaded`, but for the task that probes the hub's addresses.
    pub(crate) routes_reloaded: Rc<Notify>,
    /// The hub's addresses whose probes fail, with their errors.
    pub(crate) broken_routes: Option<String>,
}

impl Driver {
    /// Whether a client of this kind is the connection that this node has dialed to its hub.
    pub(crate) fn is_own_uplink(&self, kind: &ClientKind) -> bool {
        *kind == ClientKind::Uplink && self.uplink.borrow().settings.is_edge()
    }

    /// Sets the credentials for future connections. An open uplink stays open, because closing it
    /// would fail requests.
    pub fn set_uplink_credentials(&self, new: settings::Uplink) {
        let own = &mut self.uplink.borrow_mut().settings;
        own.key = new.key;
        own.server_key = new.server_key;
        own.proxy_password = new.proxy_password;
        own.ca = new.ca;
    }

    /// Ends the pause between attempts to connect, also after a refused login at the proxy.
    pub fn retry_uplink(&self) {
        let uplink = self.uplink.borrow();
        uplink.reloaded.notify_one();
        uplink.routes_reloaded.notify_one();
    }

    pub(crate) fn close_uplink(&self) {
        for (id, client) in self.clients.borrow().iter() {
            if self.is_own_uplink(&client.kind) {
                self.disconnect_client(*id, CloseReason::Leaving);
            }
        }
    }

    /// Reports up to `max` edges of this hub, or the uplink of this edge.
    pub fn edges_report(&self, max: usize) -> report::Edges {
        let (mut all, uplink) = self.read(|core| {
            let all = core
                .known_edges()
                .into_iter()
                .map(|it| describe_edge(&core.waits_of(&it), it));
            (Vec::from_iter(all), core.uplink())
        });
        let is_online = |it: &report::Edge| it.state == "online";
        let lag = |edge: &report::Edge| {
            report::EdgeWait::behind(&edge.waiting).map(|wait| wait.seconds as u64)
        };
        // `false` sorts first, so the list begins with the edges that have problems.
        all.sort_by_key(|edge| {
            let has_no_refusals = edge.backlog.refused == 0;
            let keeps_up = lag(edge).is_none();
            (is_online(edge), has_no_refusals, keeps_up)
        });

        let offline = all.iter().filter(|it| !is_online(it));
        let behind = all.iter().filter(|it| lag(it).is_some());
        let sum = |of: fn(&report::Edge) -> u64| all.iter().map(of).fold(0, u64::saturating_add);
        let warn_after_seconds = self.edge_warn_after.get().as_secs_f64();
        report::Edges {
            online: all.iter().filter(|it| is_online(it)).count() as u64,
            offline: offline.clone().count() as u64,
            away: offline
                .filter(|it| it.last_contact_seconds >= warn_after_seconds)
                .count() as u64,
            behind: behind.clone().count() as u64,
            furthest_behind: behind.max_by_key(|it| lag(it)).cloned(),
            warn_after_seconds,
            duplicates: self.read(|core| core.duplicate_edges()),
            backlog: report::EdgeBacklog {
                tasks: sum(|it| it.backlog.tasks),
                values: sum(|it| it.backlog.values),
                messages: sum(|it| it.backlog.messages),
                refused: sum(|it| it.backlog.refused),
            },
            edges: all.into_iter().take(max).collect(),
            uplink: uplink.map(|it| self.describe_uplink(it)),
        }
    }

    /// Emits the event for an edge that has come online, gone offline, or connected twice.
    pub(super) fn report_edge(&self, change: EdgeChange, edge: KnownEdge) {
        // The edge chooses its own name and version, so they may contain unprintable characters.
        let [name, version] = [edge.name, edge.version].map(|it| printable(&it));
        let (kind, what) = match change {
            EdgeChange::Online => (EventKind::EdgeOnline, format!("is online at {}", edge.node)),
            EdgeChange::Offline => (EventKind::EdgeOffline, "is offline".into()),
            EdgeChange::Duplicate => (
                EventKind::EdgeDuplicate,
                "is connected twice: give each edge a name or a key of its own".into(),
            ),
        };

        let fields = [
            ("client", edge.client),
            ("hub_node", edge.node),
            ("version", version),
        ];
        let text = format!("edge {name} {what}");
        self.events.emit(kind, &name, &text, &fields);
    }

    /// Builds the uplink's report. Only the node that holds the uplink reports broken routes, and
    /// the last error appears only while no node holds it.
    fn describe_uplink(&self, status: UplinkStatus) -> report::Uplink {
        let (holder, hub_node) = status.route.unzip();
        let is_holder = holder == Some(self.me.instance);
        let uplink = self.uplink.borrow();
        report::Uplink {
            name: status.name,
            local: uplink.settings.local.clone(),
            state: state(holder.is_some()),
            state_seconds: self.now().saturating_sub(status.since).as_secs_f64(),
            hub_node,
            holder: is_holder,
            rtt_us: status.round_trip.map(|it| it.as_micros() as u64),
            backlog: describe_backlog(status.backlog, status.messages),
            waiting: status.waits.iter().map(describe_wait).collect(),
            broken_routes: if is_holder {
                uplink.broken_routes.clone()
            } else {
                None
            },
            outbox_full: status.is_outbox_full,
            overflow_total: status.overflowed,
            denied: status
                .denied
                .iter()
                .map(|(right, name)| format!("{} {}", right.name(), text::of(name)))
                .collect(),
            last_error: match holder {
                Some(_) => None,
                None => uplink.last_error.clone(),
            },
        }
    }
}

fn describe_edge(waits: &[Wait], edge: KnownEdge) -> report::Edge {
    report::Edge {
        name: edge.name,
        client: Some(edge.client).filter(|it| !it.is_empty()),
        state: state(edge.is_online),
        version: edge.version,
        node: edge.node,
        last_contact_seconds: edge.silence.as_secs_f64(),
        backlog: describe_backlog(edge.backlog, Wait::messages_to_hub(waits)),
        waiting: waits.iter().map(describe_wait).collect(),
    }
}

fn state(is_online: bool) -> String {
    if is_online { "online" } else { "offline" }.into()
}

fn describe_backlog(backlog: Backlog, messages: u64) -> report::EdgeBacklog {
    report::EdgeBacklog {
        tasks: backlog.tasks,
        values: backlog.values,
        messages,
        refused: backlog.refused,
    }
}

fn describe_wait(wait: &Wait) -> report::EdgeWait {
    report::EdgeWait {
        kind: wait.item.name().into(),
        to: if wait.is_to_edge { "edge" } else { "hub" }.into(),
        reason: wait.reason.name().into(),
        seconds: wait.age.as_secs_f64(),
    }
}
