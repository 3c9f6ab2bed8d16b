//! The command `chaos-tests console`, which takes the screenshot for the documentation.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use crate::live::browser::Browser;
use crate::live::options::zmesh;
use crate::live::running::Program;
use crate::live::wait;

/// The charts of the console show the last two minutes.
const WATCHED: Duration = Duration::from_secs(125);

/// Take a screenshot of the console
#[derive(Debug, clap::Args)]
pub struct Console {
    /// The picture
    #[arg(long, default_value = "docs/console.png")]
    out: PathBuf,
}

impl Console {
    /// Takes the screenshot, of `zmesh dev --demo`.
    pub fn run(&self) {
        let (mut dev, url) = start_demo();
        let browser = Browser::start(1280, 800, false);
        browser.open(&url);
        println!("the console watches the mesh for {} s", WATCHED.as_secs());
        thread::sleep(WATCHED);
        browser.picture(&self.out);
        dev.signal("TERM");
        dev.wait_end();
    }
}

/// Starts `zmesh dev --demo`. Returns it, and the address of its console.
pub fn start_demo() -> (Program, String) {
    let mut command = zmesh();
    command.args(["dev", "--demo", "--port", "0"]);
    let dev = Program::start(command);
    let url = wait::until("the console's address", || {
        let line = dev.read_line();
        Some(line[line.find("http://")?..].trim_end_matches(')').into())
    });
    (dev, url)
}
