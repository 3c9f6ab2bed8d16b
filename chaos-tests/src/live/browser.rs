//! A headless Chromium, controlled by Debian's chromium-driver.
//!
//! The protocol is WebDriver (W3C): JSON over HTTP.

use super::turn::Turn;
use super::wait::{self, TIMEOUT};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The program name of the driver.
const DRIVER: &str = "chromedriver";

/// Maximum number of attempts to start the driver.
const TRIES: usize = 5;

/// A browser with one page. It and its driver are ended when this is dropped.
pub struct Browser {
    driver: Child,
    session: String,
    // The profile of the browser. It is removed when the browser has ended.
    _profile: tempfile::TempDir,
    _turn: Turn,
}

impl Browser {
    /// Starts a browser with a window of this size, in dark or light mode. It waits for a
    /// [`Turn`], so a test must not have two browsers at a time.
    ///
    /// # Panics
    /// If Chromium is not installed. The message names the packages.
    pub fn start(width: u32, height: u32, dark: bool) -> Self {
        let turn = Turn::take();
        let driver = (0..TRIES).find_map(|_| start_driver());
        let (driver, port) = driver.expect("chromedriver starts: run `make setup`");
        let mut browser = Self {
            driver,
            session: String::new(),
            _profile: tempfile::tempdir().expect("room for a profile"),
            _turn: turn,
        };
        let root = format!("http://127.0.0.1:{port}/session");
        let profile = format!("--user-data-dir={}", browser._profile.path().display());
        let window = format!("--window-size={width},{height}");
        let mut arguments = vec!["--headless=new", "--no-sandbox", "--disable-gpu"];
        arguments.extend(["--disable-dev-shm-usage", "--hide-scrollbars"]);
        arguments.extend([profile.as_str(), window.as_str()]);
        if dark {
            arguments.push("--blink-settings=preferredColorScheme=0");
        }
        let wanted = json!({"capabilities": {"alwaysMatch": {
            "browserName": "chrome",
            "acceptInsecureCerts": true,
            "goog:chromeOptions": {"args": arguments},
            "goog:loggingPrefs": {"browser": "ALL"},
        }}});
        let answer = send("POST", &root, &wanted).expect("the browser starts");
        let id = answer["sessionId"].as_str().expect("a session has an id");
        browser.session = format!("{root}/{id}");
        browser.size(width, height);
        browser
    }

    fn ask(&self, what: &str, body: &Value) -> Value {
        let method = if body.is_null() { "GET" } else { "POST" };
        let url = format!("{}/{what}", self.session);
        send(method, &url, body).unwrap_or_else(|error| panic!("{what}: {error}"))
    }

    /// Sets the size of the page. It can be narrower than a window, as on a phone.
    pub fn size(&self, width: u32, height: u32) {
        let params = json!({"width": width, "height": height, "deviceScaleFactor": 1,
            "mobile": false});
        let command = "Emulation.setDeviceMetricsOverride";
        self.ask(
            "goog/cdp/execute",
            &json!({"cmd": command, "params": params}),
        );
    }

    /// Opens an address.
    pub fn open(&self, url: &str) {
        self.ask("url", &json!({"url": url}));
    }

    /// Runs a function with this body in the page, and returns its result.
    pub fn run(&self, body: &str, arguments: &[Value]) -> Value {
        self.ask("execute/sync", &json!({"script": body, "args": arguments}))
    }

    /// The visible text of the first element that matches a CSS selector, or an empty string.
    pub fn text(&self, selector: &str) -> String {
        let body = "return document.querySelector(arguments[0])?.innerText ?? ''";
        let text = self.run(body, &[selector.into()]);
        text.as_str().unwrap_or_default().into()
    }

    /// Number of elements that match a CSS selector.
    pub fn count(&self, selector: &str) -> usize {
        let body = "return document.querySelectorAll(arguments[0]).length";
        self.run(body, &[selector.into()]).as_u64().unwrap_or(0) as usize
    }

    /// Waits until the text of an element contains `part`.
    ///
    /// # Panics
    /// If this takes too long. The message contains the last text.
    pub fn wait_text(&self, selector: &str, part: &str) {
        if !wait::comes_true(|| self.text(selector).contains(part)) {
            panic!(
                "waited {TIMEOUT:?} for {part:?} in {selector}: {}",
                self.text(selector)
            );
        }
    }

    /// Types these keys. The focused element receives them.
    pub fn press(&self, keys: &str) {
        let pressed = keys.chars().flat_map(|key| {
            ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key.to_string()}))
        });
        let keyboard = json!({"type": "key", "id": "keyboard",
            "actions": pressed.collect::<Vec<_>>()});
        self.ask("actions", &json!({"actions": [keyboard]}));
    }

    /// The errors and warnings of the page and the browser since the last call.
    pub fn complaints(&self) -> Vec<String> {
        let entries = self.ask("se/log", &json!({"type": "browser"}));
        let entries = entries.as_array().cloned().unwrap_or_default();
        let bad = entries
            .iter()
            .filter(|entry| entry["level"] == "SEVERE" || entry["level"] == "WARNING");
        bad.map(|entry| entry["message"].to_string()).collect()
    }

    /// Saves a screenshot as PNG.
    ///
    /// # Panics
    /// If this fails.
    pub fn picture(&self, path: &Path) {
        let params = json!({"format": "png", "captureBeyondViewport": false});
        let command = json!({"cmd": "Page.captureScreenshot", "params": params});
        let answer = self.ask("goog/cdp/execute", &command);
        let text = answer["data"].as_str().expect("a picture has data");
        let output = std::fs::File::create(path).expect("room for a picture");
        let mut decode = Command::new("base64")
            .arg("-d")
            .stdin(Stdio::piped())
            .stdout(output)
            .spawn()
            .expect("base64 of coreutils is there");
        let mut input = decode.stdin.take().expect("stdin is piped");
        std::io::Write::write_all(&mut input, text.as_bytes()).expect("base64 reads it");
        drop(input);
        assert!(decode.wait().is_ok_and(|status| status.success()));
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Ends the browser, then the driver. An error means that one of them has already ended.
        if !self.session.is_empty() {
            let _ = send("DELETE", &self.session, &Value::Null);
        }
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}

/// As root, Chromium raises its own priority, and starves the nodes of all tests on a busy machine.
/// So it runs as an ordinary user of a user namespace.
fn driver_command() -> Command {
    let user = Command::new("id").arg("-u").output();
    if !user.is_ok_and(|it| it.stdout == b"0\n") {
        return Command::new(DRIVER);
    }

    let mut command = Command::new("unshare");
    command.args(["--map-user=1", "--map-group=1", DRIVER]);
    command
}

/// Starts the driver and returns its port. It returns `None` if the driver ends, because it chooses
/// a free IPv4 port and then needs the same IPv6 port, which another driver may use.
fn start_driver() -> Option<(Child, u16)> {
    let mut driver = driver_command()
        .arg("--port=0")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("chromedriver starts: apt-get install chromium chromium-driver");
    let stdout = driver.stdout.take().expect("stdout is piped");
    let mut lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let port = lines.find_map(|line| {
        let (_, rest) = line.split_once("started successfully on port ")?;
        rest.trim_end_matches('.').parse::<u16>().ok()
    });
    let Some(port) = port else {
        // It has closed its stdout, so it is about to end.
        let _ = driver.wait();
        return None;
    };
    // Continue to read, so that the driver never blocks on its output.
    std::thread::spawn(move || lines.for_each(drop));
    Some((driver, port))
}

/// Returns the `value` of the driver's response, or its error.
fn send(method: &str, url: &str, body: &Value) -> Result<Value, String> {
    let agent: ureq::Agent = ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(Duration::from_secs(60)))
        .build()
        .into();
    let answer = match method {
        "GET" => agent.get(url).call(),
        "DELETE" => agent.delete(url).call(),
        _ => agent
            .post(url)
            .content_type("application/json")
            .send(body.to_string()),
    };
    let mut answer = answer.map_err(|error| error.to_string())?;
    let text = answer.body_mut().with_config().limit(64 << 20);
    let text = text.read_to_string().map_err(|error| error.to_string())?;
    let mut answered: Value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    let value = answered["value"].take();
    match value["error"].as_str() {
        Some(error) => Err(format!("{error}: {}", value["message"])),
        None => Ok(value),
    }
}
