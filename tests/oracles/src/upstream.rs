//! Asking the programs that hold upstream's own code: one line of JSON in, one out, as often as wanted.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};

use belay_test_programs::process;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A program that runs. It ends with the thread that started it.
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
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the program can be started");
        let input = child.stdin.take().expect("its input is ours");
        let output = BufReader::new(child.stdout.take().expect("its output is ours"));
        Self { child, input, output }
    }

    pub fn ask<A: DeserializeOwned>(&mut self, question: &impl Serialize) -> A {
        let mut line = serde_json::to_vec(question).expect("a question is JSON");
        line.push(b'\n');
        self.input.write_all(&line).expect("the program reads its questions");
        line.clear();
        self.output.read_until(b'\n', &mut line).expect("the program answers");
        assert!(!line.is_empty(), "the program ended: its last words are above");
        serde_json::from_slice(&line).expect("the answer is the JSON that was agreed on")
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
