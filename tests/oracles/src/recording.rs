//! The recorded responses of the oracles, with which CI compares Belay without building any oracle.
//!
//! Each test has one gzip file in `tests/oracles/recorded`. A line is the key of a request, a space, and the response.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::path::PathBuf;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

/// A 64-bit FNV-1a hash. Unlike the standard library's hash, it is the same in every version of Rust.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(u64);

impl Key {
    pub(crate) const EMPTY: Self = Self(0xcbf2_9ce4_8422_2325);

    pub(crate) fn with(self, bytes: &[u8]) -> Self {
        Self(bytes.iter().fold(self.0, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
        }))
    }
}

/// The responses to one test's requests.
pub(crate) struct Recording {
    path: PathBuf,
    responses: BTreeMap<Key, String>,
    /// The requests of this run. The responses to all others are outdated.
    used: BTreeSet<Key>,
}

/// Calls `action` with the recording of the running test.
pub(crate) fn with_current<T>(action: impl FnOnce(&mut Recording) -> T) -> T {
    thread_local! {
        static RECORDING: RefCell<Recording> = {
            // libtest runs each test in a thread with the test's name.
            let test = std::thread::current().name().expect("a test sends the request").replace("::", "-");
            RefCell::new(Recording::open(belay_testing::repository().join(format!("tests/oracles/recorded/{test}.gz"))))
        };
    }
    RECORDING.with_borrow_mut(action)
}

impl Recording {
    fn open(path: PathBuf) -> Self {
        let parse = |line: std::io::Result<String>| {
            let line = line.expect("the recording is a complete gzip file");
            let (key, response) = line.split_once(' ').expect("a line has a key");
            (
                Key(u64::from_str_radix(key, 16).expect("a key is hexadecimal")),
                response.to_owned(),
            )
        };
        let responses = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => BTreeMap::new(),
            file => BufReader::new(GzDecoder::new(file.expect("the recording can be read")))
                .lines()
                .map(parse)
                .collect(),
        };
        Self {
            path,
            responses,
            used: BTreeSet::new(),
        }
    }

    /// Returns the response to a request, and calls `ask` if none is recorded. An oracle's responses can vary, so keeping
    /// the first one makes the test's later requests repeatable.
    pub(crate) fn response(&mut self, key: Key, ask: impl FnOnce() -> String) -> String {
        self.used.insert(key);
        self.responses.entry(key).or_insert_with(ask).clone()
    }

    /// Writes the responses that this run has used.
    pub(crate) fn save(&self) {
        let write = || {
            let mut file = GzEncoder::new(File::create(&self.path)?, Compression::default());
            for key in &self.used {
                writeln!(file, "{:016x} {}", key.0, self.responses[key])?;
            }
            file.finish()
        };
        write().expect("the recording can be written");
    }
}

#[cfg(test)]
mod tests;
