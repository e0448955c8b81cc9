//! A headless Chromium with one page, spoken to in its DevTools protocol over two pipes.
//!
//! It can ask nobody but this machine: every other name and address resolves to nothing, and what it would do beside
//! showing the page is turned off. It and all that it started end with the test.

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

/// What Chromium is called, by who packages it.
const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// Runs a program that reads from its third descriptor and writes to its fourth, as Chromium does, with what the shell has
/// as standard input and output.
const BY_PIPES: &str = r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null"#;

/// No window, no network, nothing in the background, nothing asked.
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

/// How long an answer may take on a busy machine.
const ANSWERS_WITHIN: Duration = Duration::from_mins(1);

/// How long it may take to end by itself.
const ENDS_WITHIN: Duration = Duration::from_secs(10);

/// A browser that shows one page.
pub(crate) struct Browser {
    process: Child,
    input: ChildStdin,
    messages: Receiver<Value>,
    /// What it told unasked, in order.
    events: Vec<Value>,
    asked: u64,
    session: Option<String>,
    /// Its folder and its address, for servers of the test.
    pub(crate) instance: Instance,
}

impl Browser {
    /// Starts one that shows this file.
    pub(crate) fn open(page: &Path) -> anyhow::Result<Self> {
        let program = NAMES.iter().find_map(|name| which(name)).with_context(|| {
            format!("none of {} is in $PATH: install Chromium (Debian: apt-get install chromium)", NAMES.join(", "))
        })?;
        let instance = Instance::claim()?;
        let mut command = guarded(Path::new("/bin/sh"));
        command.args(["-c", BY_PIPES]).arg(program).args(FLAGS);
        command.arg(format!("--user-data-dir={}", instance.folder().join("profile").display()));
        // What it keeps elsewhere goes with the folder too.
        command.env("HOME", instance.folder()).env("TMPDIR", instance.folder());
        if rustix::process::geteuid().is_root() {
            // Its sandbox does not start for root.
            command.arg("--no-sandbox");
        }
        let log = std::fs::File::create(instance.folder().join("chromium.log"))?;
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn().map_err(explain_spawn_error)?;
        let input = process.stdin.take().context("Chromium has no input")?;
        let output = process.stdout.take().context("Chromium has no output")?;
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            for message in BufReader::new(output).split(0).map_while(Result::ok) {
                let Ok(message) = serde_json::from_slice(&message) else { return };
                if sender.send(message).is_err() {
                    return;
                }
            }
        });
        let mut browser = Self { process, input, messages, events: Vec::new(), asked: 0, session: None, instance };
        browser.attach().with_context(|| browser.log())?;
        browser.show(page)?;
        Ok(browser)
    }

    fn attach(&mut self) -> anyhow::Result<()> {
        let target = self.ask("Target.createTarget", &json!({ "url": "about:blank" }))?;
        let target = json!({ "targetId": target["targetId"], "flatten": true });
        let session = self.ask("Target.attachToTarget", &target)?;
        self.session = Some(session["sessionId"].as_str().context("Chromium names no session")?.to_owned());
        self.ask("Network.enable", &json!({}))?;
        self.ask("Page.enable", &json!({}))?;
        self.ask("Page.setLifecycleEventsEnabled", &json!({ "enabled": true })).map(drop)
    }

    /// Shows another file instead.
    pub(crate) fn show(&mut self, page: &Path) -> anyhow::Result<()> {
        self.events.clear();
        let page = page.canonicalize().with_context(|| format!("there is no {}", page.display()))?;
        let answer = self.ask("Page.navigate", &json!({ "url": format!("file://{}", page.display()) }))?;
        ensure!(answer["errorText"].is_null(), "Chromium does not show {}: {}", page.display(), answer["errorText"]);
        let is_loaded =
            |event: &Value| event["params"]["name"] == "load" && event["params"]["loaderId"] == answer["loaderId"];
        while !self.events.iter().any(is_loaded) {
            let next = self.next()?;
            self.events.push(next);
        }
        Ok(())
    }

    /// The value of an expression in the page; of a promise what it comes to.
    pub(crate) fn evaluate(&mut self, expression: &str) -> anyhow::Result<Value> {
        let ask = json!({ "expression": expression, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.ask("Runtime.evaluate", &ask)?;
        ensure!(answer["exceptionDetails"].is_null(), "{expression}\nthrew {}", answer["exceptionDetails"]);
        Ok(answer["result"]["value"].take())
    }

    /// Presses a key and lets it go.
    pub(crate) fn press(&mut self, key: &str, code: u32) -> anyhow::Result<()> {
        for event in ["rawKeyDown", "keyUp"] {
            let ask = json!({ "type": event, "key": key, "code": key, "windowsVirtualKeyCode": code });
            self.ask("Input.dispatchKeyEvent", &ask)?;
        }
        Ok(())
    }

    /// Shows the page as wide as this.
    pub(crate) fn resize(&mut self, width: u32) -> anyhow::Result<()> {
        let ask = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false });
        self.ask("Emulation.setDeviceMetricsOverride", &ask).map(drop)
    }

    /// Shows it on `screen` or `print`, and `light` or `dark`.
    pub(crate) fn emulate(&mut self, media: &str, scheme: &str) -> anyhow::Result<()> {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.ask("Emulation.setEmulatedMedia", &json!({ "media": media, "features": features })).map(drop)
    }

    /// The addresses that were asked for since the page was shown, its own first.
    pub(crate) fn requests(&self) -> Vec<&str> {
        let requests = self.events.iter().filter(|event| event["method"] == "Network.requestWillBeSent");
        requests.filter_map(|event| event["params"]["request"]["url"].as_str()).collect()
    }

    /// Asks for a command of the protocol.
    pub(crate) fn ask(&mut self, method: &str, params: &Value) -> anyhow::Result<Value> {
        self.asked += 1;
        let mut message = json!({ "id": self.asked, "method": method, "params": params });
        if let Some(session) = &self.session {
            message["sessionId"] = json!(session);
        }
        let mut bytes = serde_json::to_vec(&message)?;
        bytes.push(0);
        self.input.write_all(&bytes).with_context(|| format!("{method}: Chromium has ended"))?;
        loop {
            let mut answer = self.next().with_context(|| method.to_owned())?;
            if answer["id"] != self.asked {
                self.events.push(answer);
            } else if answer["error"].is_null() {
                return Ok(answer["result"].take());
            } else {
                bail!("{method}: {}", answer["error"]);
            }
        }
    }

    fn next(&mut self) -> anyhow::Result<Value> {
        self.messages.recv_timeout(ANSWERS_WITHIN).map_err(|error| anyhow!("Chromium says nothing: {error}"))
    }

    fn log(&self) -> String {
        let path: PathBuf = self.instance.folder().join("chromium.log");
        format!("Chromium said:\n{}", belay_e2e::process::tail(&path, 20))
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.session = None;
        let _ = self.ask("Browser.close", &json!({}));
        // Its end closes the pipe.
        let began = Instant::now();
        while began.elapsed() < ENDS_WITHIN && self.messages.recv_timeout(ENDS_WITHIN).is_ok() {}
        // Its helpers are in its group. They follow it, or are made to.
        if let Some(group) = i32::try_from(self.process.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let _ = self.process.wait();
    }
}
