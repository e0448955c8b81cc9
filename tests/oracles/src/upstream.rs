//! A client for the Go oracles. Each request and each response is one line of JSON.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use belay_test_programs::process;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A running oracle. It is killed when the thread that started it exits.
#[derive(Debug)]
pub struct Upstream {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Upstream {
    pub fn start(program: &Path) -> Self {
        let mut command = process::guarded(program);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the oracle can be started");
        let input = child.stdin.take().expect("stdin is piped");
        let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
        Self { child, input, output }
    }

    pub fn ask<A: DeserializeOwned>(&mut self, question: &impl Serialize) -> A {
        let mut line = serde_json::to_vec(question).expect("a question is JSON");
        line.push(b'\n');
        self.input.write_all(&line).expect("the request can be written");
        line.clear();
        self.output.read_until(b'\n', &mut line).expect("the response can be read");
        assert!(!line.is_empty(), "the oracle exited; see its output above");
        serde_json::from_slice(&line).expect("the response has the expected JSON format")
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
