//! A mesh with a key and disks that carries every pattern, and the results of its faults.

use super::HEALTHY;
use crate::live::keys::write_secret;
use crate::live::patterns::{self, Check, Patterns, Summary};
use crate::live::site::Site;
use crate::live::{http, wait};
use crate::live_chaos::plans::idle;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use zmesh_node::auth::http_token;
use zmesh_node::keys::KeyPair;

/// The time between two looks at the nodes.
pub(super) const POLL: Duration = Duration::from_millis(100);

/// In this many operations, each node uses each owner with each pattern.
pub(super) const ROUND: usize = 270;

/// This many operations outlast the 20 s after which a silent session ends.
pub(super) const LONG: usize = 2250;

/// The size of the bad node's disk in bytes.
pub(super) const SMALL_DISK: usize = 16 << 20;

/// An operation that takes longer has failed. This is the default deadline of a request.
const LIMIT: Duration = Duration::from_secs(5);

/// The results of a run.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(super) phases: Vec<Phase>,
    pub(crate) complaints: Vec<String>,
}

/// The results of one fault of a run.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Phase {
    /// What the nodes report about the fault.
    pub(super) evidence: String,
    /// The time until they reported it.
    pub(super) detected: Option<Duration>,
    pub(super) summary: Summary,
    /// The time from its repair until all nodes had one ring and all links.
    pub(super) whole: Option<Duration>,
}

/// A mesh with its load.
pub(super) struct Run {
    pub(super) load: Patterns,
    pub(super) site: Site,
    folder: PathBuf,
    is_timed: bool,
    outcome: Outcome,
}

impl Run {
    pub(super) fn start(
        hosts: usize,
        own_flags: impl Fn(usize) -> &'static [&'static str],
        folder: &Path,
        is_timed: bool,
    ) -> Self {
        let (file, key) = (folder.join("mesh.key_secret"), KeyPair::generate());
        write_secret(&file, &key);
        http::use_password(&http_token(&key));
        let key = format!("--key={}", file.display());
        let site = Site::start_each(idle(hosts), folder, |host, options| {
            let disk = folder.join(&options.name).display().to_string();
            let flags = [&key, "--plain-clients=allow", "--data-dir", &disk];
            let options = options.flags(&flags).flags(&patterns::FLAGS);
            let options = options.flags(own_flags(host));
            if host != HEALTHY {
                return options;
            }
            fs::create_dir(&disk).expect("room for a folder");
            let mount = format!("mount -t tmpfs -o size={SMALL_DISK} none \"$0\" && exec \"$@\"");
            options.wrapped(&["unshare", "--mount", "sh", "-c", &mount, &disk])
        });
        let mut run = Self {
            load: Patterns::start(&site.network, &site.nodes, HEALTHY),
            site,
            folder: folder.into(),
            is_timed,
            outcome: Outcome::default(),
        };
        let began = Instant::now();
        // A sixth node must have served its names before it goes bad.
        run.load
            .flow(if hosts > HEALTHY { ROUND } else { ROUND / 6 });
        run.check("before the fault", began, Duration::ZERO);
        run
    }

    pub(super) fn is_timed(&self) -> bool {
        self.is_timed
    }

    /// The data folder of a node, within its own mounts.
    pub(super) fn disk(&self, host: usize) -> PathBuf {
        let node = &self.site.nodes[host];
        let root = format!("/proc/{}/root{}", node.pid(), self.folder.display());
        Path::new(&root).join(&node.options.name)
    }

    /// The entry of `/api/v1/LIST` at a host whose field `key` names the node of another host.
    pub(super) fn entry(
        &self,
        host: usize,
        list: &str,
        key: &str,
        other: usize,
    ) -> Option<serde_json::Value> {
        let page: serde_json::Value = self.site.nodes[host].ask(&format!("/api/v1/{list}"))?;
        let name = &self.site.nodes[other].options.name;
        page[list]
            .as_array()?
            .iter()
            .find(|it| it[key] == *name)
            .cloned()
    }

    /// Checks the operations since the last check. They may fail for `grace` after the fault.
    pub(super) fn check(&mut self, when: &str, fault: Instant, grace: Duration) -> Summary {
        let limit = if self.is_timed { LIMIT } else { wait::TIMEOUT };
        let from = fault + grace;
        let summary = self.load.check(Check { fault, from, limit });
        for text in &summary.failed_earlier {
            self.site.log_event(format!("failed earlier: {text}"));
        }
        for (what, list) in summary.violations() {
            for text in list {
                self.site.log_event(format!("{what}: {text}"));
            }
            if let Some(first) = list.first() {
                self.complain(format!("{when}, {} {what}, first at {first}", list.len()));
            }
        }
        summary
    }

    pub(super) fn complain(&mut self, what: String) {
        self.site.log_event(&what);
        self.outcome.complaints.push(what);
    }

    pub(super) fn record(&mut self, phase: Phase) {
        self.outcome.phases.push(phase);
    }

    pub(super) fn finish(self) -> Outcome {
        self.outcome
    }
}
