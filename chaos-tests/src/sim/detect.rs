//! Measures how fast a mesh detects dead members, how many live ones it declares dead, and how much
//! it sends.

pub mod measure;
pub mod mesh;
pub mod tables;

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;

use self::mesh::Mesh;
use self::tables::Plan;
use crate::page::Page;

/// Measure failure detection, and write tables.
#[derive(Debug, Args)]
pub struct Detect {
    /// Use few meshes and short measurements
    #[arg(long)]
    quick: bool,
    /// Only count the live members that are declared dead in a mesh of 256, with 25 % packet loss,
    /// within this many minutes
    #[arg(long, value_name = "MINUTES")]
    lossy: Option<u64>,
    /// Folder for the page with the results (default: print the tables)
    #[arg(long)]
    out: Option<PathBuf>,
}

impl Detect {
    /// Measures everything, and writes the results. Progress goes to stderr.
    pub fn run(&self) -> ExitCode {
        let begun = Instant::now();
        let progress = |what: &str| eprintln!("{:7.1} s {what}", begun.elapsed().as_secs_f64());
        let written = match self.lossy {
            Some(minutes) => self.write(Page::PACKET_LOSS, &lossy(minutes, progress)),
            None => {
                let plan = if self.quick {
                    Plan::quick()
                } else {
                    Plan::full()
                };
                self.write(Page::DETECTION, &plan.run(progress))
            }
        };
        progress("done");
        match written {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("cannot write the figures: {error}");
                ExitCode::FAILURE
            }
        }
    }

    fn write(&self, page: Page, tables: &str) -> io::Result<()> {
        match &self.out {
            Some(out) => page.write(out, tables),
            None => {
                print!("{tables}");
                Ok(())
            }
        }
    }
}

/// Counts false deaths during a long run with packet loss, and reports each minute.
fn lossy(minutes: u64, progress: impl Fn(&str)) -> String {
    let mut mesh = Mesh::started(256, 1);
    mesh.run(Duration::from_secs(10));
    mesh.lose_packets(0.25);
    let (mut deaths, before) = (0, mesh.suspicions());
    for minute in 1..=minutes {
        deaths += measure::false_deaths(&mut mesh, Duration::from_secs(60));
        let suspicions = mesh.suspicions() - before;
        progress(&format!(
            "minute {minute}: {suspicions} suspicions, {deaths} false deaths"
        ));
    }
    let suspicions = mesh.suspicions() - before;
    format!(
        "256 members lose 25 % of their packets for {minutes} minutes (`chaos-tests detect --lossy \
         {minutes}`): members were suspected {suspicions} times, and live ones were declared dead \
         {deaths} times.\n"
    )
}
