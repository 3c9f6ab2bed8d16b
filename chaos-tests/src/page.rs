//! The pages of the manual that hold measured results. Each is written as a whole, and links to the
//! text that explains its method.

use std::fs;
use std::io;
use std::path::Path;

/// A generated page.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    file: &'static str,
    title: &'static str,
    /// The link to the section that explains the method.
    method: &'static str,
}

impl Page {
    /// Throughput and latency.
    pub const PERFORMANCE: Self = Self {
        file: "results-performance.md",
        title: "performance",
        method: "performance.md#publishsubscribe",
    };

    /// Failure detection in virtual time.
    pub const DETECTION: Self = Self {
        file: "results-detection.md",
        title: "failure detection",
        method: "reliability.md#failure-detection",
    };

    /// False deaths during a long run with packet loss.
    pub const PACKET_LOSS: Self = Self {
        file: "results-packet-loss.md",
        title: "lasting packet loss",
        method: "reliability.md#failure-detection",
    };

    /// Faults of real nodes that carry messages.
    pub const MESSAGES: Self = Self {
        file: "results-messages.md",
        title: "messages under faults",
        method: "reliability.md#real-processes",
    };

    /// Faults of real nodes with tasks, groups and last values.
    pub const STATE: Self = Self {
        file: "results-state.md",
        title: "tasks and values under faults",
        method: "reliability.md#tasks-groups-and-last-values",
    };

    /// Operations of real nodes beside broken links and bad nodes.
    pub const ISOLATION: Self = Self {
        file: "results-isolation.md",
        title: "broken links and bad nodes",
        method: "#method",
    };

    /// Replaces this page in a folder.
    ///
    /// # Errors
    /// If the folder or the file cannot be written. The error names the file.
    pub fn write(self, folder: &Path, results: &str) -> io::Result<()> {
        let (title, method, results) = (self.title, self.method, results.trim());
        let text = format!(
            "# Results: {title}\n\nThis page is generated. See [the method]({method}).\n\n\
             {results}\n"
        );
        let file = folder.join(self.file);
        let written = fs::create_dir_all(folder).and_then(|()| fs::write(&file, text));
        written.map_err(|error| {
            let message = format!("{}: {error}", file.display());
            io::Error::new(error.kind(), message)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_results_replace_the_whole_page() {
        let folder = tempfile::tempdir().unwrap();
        let docs = folder.path().join("docs");
        Page::STATE.write(&docs, "old\n").unwrap();
        Page::STATE.write(&docs, "\nnew\n\n").unwrap();
        let text = fs::read_to_string(docs.join("results-state.md")).unwrap();
        assert!(text.starts_with("# Results: "), "{text}");
        assert!(text.ends_with(").\n\nnew\n"), "{text}");
        assert!(!text.contains("old"), "{text}");
    }
}
