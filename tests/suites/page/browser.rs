//! A headless Chromium with one page, controlled through the DevTools protocol over two pipes.
//!
//! It can reach only loopback addresses, and its background features are disabled. It and its child processes exit
//! with the test.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use belay_e2e::instance::Instance;
use belay_e2e::process::{explain_spawn_error, guarded};
use belay_e2e::programs::which;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

/// The names of the Chromium binary in different packages. On GitHub's Ubuntu runners, only Chrome can start its sandbox
/// (actions/runner-images#12096).
const NAMES: [&str; 4] = [
    "google-chrome",
    "google-chrome-stable",
    "chromium",
    "chromium-browser",
];

/// A shell command that connects stdin and stdout to file descriptors 3 and 4, which Chromium uses for the protocol.
const EXEC_WITH_PIPES: &str = r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null"#;

/// Flags that disable the window, the network, background work and prompts.
const FLAGS: [&str; 14] = [
    "--headless",
    "--remote-debugging-pipe",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*",
    "--disable-background-networking",
    "--disable-breakpad",
    "--disable-component-update",
    "--disable-default-apps",
    "--disable-dev-shm-usage",
    "--disable-extensions",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
    "--no-default-browser-check",
    "--no-first-run",
];

/// Timeout for a response on a loaded machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(1);

/// Timeout for a graceful exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// A browser that shows one page.
pub(crate) struct Browser {
    process: Child,
    input: ChildStdin,
    messages: Receiver<Value>,
    /// Protocol events, oldest first.
    events: Vec<Value>,
    last_command_id: u64,
    session: Option<String>,
    /// The browser's directory, and a loopback address for the test's servers.
    pub(crate) instance: Instance,
}

impl Browser {
    /// Starts a browser and opens the file.
    pub(crate) fn open(page: &Path) -> anyhow::Result<Self> {
        let program = NAMES.iter().find_map(|name| which(name)).with_context(|| {
            format!(
                "none of {} is in $PATH: install Chromium (Debian: apt-get install chromium)",
                NAMES.join(", ")
            )
        })?;
        let instance = Instance::claim()?;
        let mut command = guarded(Path::new("/bin/sh"));
        command
            .args(["-c", EXEC_WITH_PIPES])
            .arg(program)
            .args(FLAGS);
        command.arg(format!(
            "--user-data-dir={}",
            instance.work_dir().join("profile").display()
        ));
        // Keep its other files in the instance directory too, so that they are deleted with it.
        command
            .env("HOME", instance.work_dir())
            .env("TMPDIR", instance.work_dir());
        if rustix::process::geteuid().is_root() {
            // Chromium's sandbox does not run as root.
            command.arg("--no-sandbox");
        }
        let log = std::fs::File::create(instance.work_dir().join("chromium.log"))?;
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .map_err(explain_spawn_error)?;
        let input = process.stdin.take().context("Chromium has no input")?;
        let output = process.stdout.take().context("Chromium has no output")?;
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            for message in BufReader::new(output).split(0).map_while(Result::ok) {
                let Ok(message) = serde_json::from_slice(&message) else {
                    return;
                };
                if sender.send(message).is_err() {
                    return;
                }
            }
        });
        let mut browser = Self {
            process,
            input,
            messages,
            events: Vec::new(),
            last_command_id: 0,
            session: None,
            instance,
        };
        browser.attach().with_context(|| browser.log())?;
        browser.show(page)?;
        Ok(browser)
    }

    fn attach(&mut self) -> anyhow::Result<()> {
        let target = self.send_command("Target.createTarget", &json!({ "url": "about:blank" }))?;
        let target = json!({ "targetId": target["targetId"], "flatten": true });
        let session = self.send_command("Target.attachToTarget", &target)?;
        self.session = Some(
            session["sessionId"]
                .as_str()
                .context("Chromium returned no session ID")?
                .to_owned(),
        );
        self.send_command("Network.enable", &json!({}))?;
        self.send_command("Page.enable", &json!({}))?;
        self.send_command(
            "Page.setLifecycleEventsEnabled",
            &json!({ "enabled": true }),
        )
        .map(drop)
    }

    /// Navigates to a file and waits until it has loaded.
    pub(crate) fn show(&mut self, page: &Path) -> anyhow::Result<()> {
        self.events.clear();
        let page = page
            .canonicalize()
            .with_context(|| format!("cannot find {}", page.display()))?;
        let response = self.send_command(
            "Page.navigate",
            &json!({ "url": format!("file://{}", page.display()) }),
        )?;
        ensure!(
            response["errorText"].is_null(),
            "Chromium cannot load {}: {}",
            page.display(),
            response["errorText"]
        );
        let is_loaded = |event: &Value| {
            event["params"]["name"] == "load" && event["params"]["loaderId"] == response["loaderId"]
        };
        while !self.events.iter().any(is_loaded) {
            let next = self.next_message()?;
            self.events.push(next);
        }
        Ok(())
    }

    /// Evaluates an expression in the page. A promise is awaited.
    pub(crate) fn evaluate(&mut self, expression: &str) -> anyhow::Result<Value> {
        let params =
            json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut response = self.send_command("Runtime.evaluate", &params)?;
        ensure!(
            response["exceptionDetails"].is_null(),
            "{expression}\nthrew {}",
            response["exceptionDetails"]
        );
        Ok(response["result"]["value"].take())
    }

    /// Presses and releases a key.
    pub(crate) fn press(&mut self, key: &str, code: u32) -> anyhow::Result<()> {
        for event in ["rawKeyDown", "keyUp"] {
            let params =
                json!({ "type": event, "key": key, "code": key, "windowsVirtualKeyCode": code });
            self.send_command("Input.dispatchKeyEvent", &params)?;
        }
        Ok(())
    }

    /// Sets the viewport width.
    pub(crate) fn resize(&mut self, width: u32) -> anyhow::Result<()> {
        let params =
            json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        self.send_command("Emulation.setDeviceMetricsOverride", &params)
            .map(drop)
    }

    /// Emulates a media type (`screen` or `print`) and a color scheme (`light` or `dark`).
    pub(crate) fn emulate(&mut self, media: &str, scheme: &str) -> anyhow::Result<()> {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.send_command(
            "Emulation.setEmulatedMedia",
            &json!({ "media": media, "features": features }),
        )
        .map(drop)
    }

    /// Returns the URLs requested since the last navigation, starting with the page itself.
    pub(crate) fn requests(&self) -> Vec<&str> {
        let requests = self
            .events
            .iter()
            .filter(|event| event["method"] == "Network.requestWillBeSent");
        requests
            .filter_map(|event| event["params"]["request"]["url"].as_str())
            .collect()
    }

    /// Sends a protocol command and returns its result.
    pub(crate) fn send_command(&mut self, method: &str, params: &Value) -> anyhow::Result<Value> {
        self.last_command_id += 1;
        let mut message = json!({ "id": self.last_command_id, "method": method, "params": params });
        if let Some(session) = &self.session {
            message["sessionId"] = json!(session);
        }
        let mut bytes = serde_json::to_vec(&message)?;
        bytes.push(0);
        self.input
            .write_all(&bytes)
            .with_context(|| format!("{method}: Chromium has exited"))?;
        loop {
            let mut incoming = self.next_message().with_context(|| method.to_owned())?;
            if incoming["id"] != self.last_command_id {
                self.events.push(incoming);
            } else if incoming["error"].is_null() {
                return Ok(incoming["result"].take());
            } else {
                bail!("{method}: {}", incoming["error"]);
            }
        }
    }

    fn next_message(&mut self) -> anyhow::Result<Value> {
        self.messages
            .recv_timeout(RESPONSE_TIMEOUT)
            .map_err(|error| anyhow!("no response from Chromium: {error}"))
    }

    fn log(&self) -> String {
        let path: PathBuf = self.instance.work_dir().join("chromium.log");
        format!("Chromium's log:\n{}", belay_e2e::process::tail(&path, 20))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.session = None;
        let _ = self.send_command("Browser.close", &json!({}));
        // The pipe closes when Chromium exits.
        let started_at = Instant::now();
        while started_at.elapsed() < EXIT_TIMEOUT
            && self.messages.recv_timeout(EXIT_TIMEOUT).is_ok()
        {}
        // Kill any helper processes that remain in its process group.
        if let Some(group) = i32::try_from(self.process.id())
            .ok()
            .and_then(Pid::from_raw)
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.process.wait();
    }
}
