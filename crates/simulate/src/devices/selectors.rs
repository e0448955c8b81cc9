//! Selectors, compiled once, and what they have said so far.
//!
//! A selector is evaluated when a device is first asked by it, and not again for any device that is the same in all that the
//! selector has read. What is remembered changes no answer, only its cost.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::cel::{Program, Read, Reads};
use super::kinds::{Kind, Kinds};

/// How many verdicts one selector keeps. A cluster has some dozen models of devices; a selector that tells more apart reads
/// a serial number, and would never meet the same again.
const MAX_REMEMBERED: usize = 256;

/// How many fields these verdicts are told apart by: a device has at most 32.
const MAX_READS: usize = 32;

/// What selectors say of a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Matches = 1,
    Differs,
    /// One cannot be evaluated on it.
    Fails,
}

#[derive(Debug)]
struct Selector {
    expression: String,
    program: Result<Program, String>,
    memo: Mutex<Memo>,
}

#[derive(Debug, Default)]
struct Memo {
    /// All that any of the remembered evaluations has read.
    reads: Vec<Read>,
    verdicts: HashMap<Sight, Verdict>,
    /// The kind that was asked last, whose neighbour mostly is like it.
    last: Option<(u32, Verdict)>,
}

/// A device as far as it is read: driver, `allowMultipleAllocations`, and the numbers of fields.
type Sight = (Arc<str>, bool, Vec<u32>);

impl Memo {
    fn recall(&mut self, kinds: &[Kind], number: u32) -> Option<Verdict> {
        let kind = &kinds[number as usize];
        let is_alike = |other: &Kind| {
            let is_same =
                |Read { table, domain, id }: &Read| kind.field(*table, domain, id) == other.field(*table, domain, id);
            kind.driver == other.driver
                && kind.allow_multiple_allocations == other.allow_multiple_allocations
                && self.reads.iter().all(is_same)
        };
        if !self.last.is_some_and(|(last, _)| is_alike(&kinds[last as usize])) {
            self.last = self.verdicts.get(&self.sight(kind)).map(|verdict| (number, *verdict));
        }
        self.last.map(|(_, verdict)| verdict)
    }

    fn sight(&self, kind: &Kind) -> Sight {
        let fields = self.reads.iter().map(|read| kind.field(read.table, &read.domain, &read.id));
        let numbers = fields.map(|field| field.map_or(0, |field| field.number));
        (Arc::clone(&kind.driver), kind.allow_multiple_allocations, numbers.collect())
    }

    fn remember(&mut self, kind: &Kind, mut reads: Reads, verdict: Verdict) {
        reads.fields.retain(|read| !self.reads.contains(read));
        if reads.is_everything || self.reads.len() + reads.fields.len() > MAX_READS {
            return;
        }
        if !reads.fields.is_empty() {
            self.reads.append(&mut reads.fields);
            self.verdicts.clear();
            self.last = None;
        }
        if self.verdicts.len() < MAX_REMEMBERED {
            self.verdicts.insert(self.sight(kind), verdict);
        }
    }
}

/// The selectors of a class and of a request, which all have to match.
#[derive(Debug)]
struct Filter {
    selectors: Vec<u32>,
    /// A [`Verdict`] for each kind, 0 until it is asked for.
    verdicts: OnceLock<Vec<AtomicU8>>,
}

/// All selectors of a catalog, and the kinds of devices that they are asked about.
#[derive(Debug, Default)]
pub(super) struct Selectors {
    pub(super) kinds: Kinds,
    compiled: Vec<Selector>,
    numbers: HashMap<String, u32>,
    filters: Vec<Filter>,
    filter_numbers: HashMap<Vec<u32>, u32>,
    pub(super) evaluations: AtomicU64,
}

impl Selectors {
    /// The number of an expression, and why it does not compile.
    pub(super) fn intern(&mut self, expression: &str) -> (u32, Option<&str>) {
        let number = *self.numbers.entry(expression.to_owned()).or_insert_with(|| {
            let program = Program::compile(expression);
            self.compiled.push(Selector { expression: expression.to_owned(), program, memo: Mutex::default() });
            self.compiled.len() as u32 - 1
        });
        (number, self.compiled[number as usize].program.as_ref().err().map(String::as_str))
    }

    /// The number of these selectors together.
    pub(super) fn filter(&mut self, selectors: Vec<u32>) -> u32 {
        *self.filter_numbers.entry(selectors).or_insert_with_key(|selectors| {
            self.filters.push(Filter { selectors: selectors.clone(), verdicts: OnceLock::new() });
            self.filters.len() as u32 - 1
        })
    }

    /// To be called when kinds have been added.
    pub(super) fn grow(&mut self) {
        for verdicts in self.filters.iter_mut().filter_map(|filter| filter.verdicts.get_mut()) {
            verdicts.resize_with(self.kinds.all.len(), AtomicU8::default);
        }
    }

    pub(super) fn expressions(&self, filter: u32) -> impl Iterator<Item = &str> {
        self.of(filter).map(|selector| &*selector.expression)
    }

    fn of(&self, filter: u32) -> impl Iterator<Item = &Selector> {
        self.filters[filter as usize].selectors.iter().map(|number| &self.compiled[*number as usize])
    }

    /// What the first selector says that does not match.
    #[inline]
    pub(super) fn verdict(&self, filter: u32, kind: u32) -> Verdict {
        let verdicts = self.filters[filter as usize].verdicts.get();
        match verdicts.map_or(0, |verdicts| verdicts[kind as usize].load(Relaxed)) {
            1 => Verdict::Matches,
            2 => Verdict::Differs,
            3 => Verdict::Fails,
            _ => self.first_verdict(filter, kind),
        }
    }

    #[cold]
    fn first_verdict(&self, filter: u32, kind: u32) -> Verdict {
        let mut each = self.of(filter).map(|selector| self.ask(selector, kind));
        let verdict = each.find(|verdict| *verdict != Verdict::Matches).unwrap_or(Verdict::Matches);
        let unasked = || self.kinds.all.iter().map(|_| AtomicU8::default()).collect();
        self.filters[filter as usize].verdicts.get_or_init(unasked)[kind as usize].store(verdict as u8, Relaxed);
        verdict
    }

    fn ask(&self, selector: &Selector, kind: u32) -> Verdict {
        match &self.kinds.all[kind as usize].inferred_by {
            Some(held) if held.contains(&selector.expression) => Verdict::Matches,
            Some(_) if self.evaluate(selector, kind) == Verdict::Matches => Verdict::Matches,
            Some(_) => Verdict::Differs,
            None => self.evaluate(selector, kind),
        }
    }

    fn evaluate(&self, selector: &Selector, kind: u32) -> Verdict {
        let Ok(program) = &selector.program else { return Verdict::Fails };
        let mut memo = selector.memo.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = memo.recall(&self.kinds.all, kind) {
            return known;
        }
        let kind = &self.kinds.all[kind as usize];
        self.evaluations.fetch_add(1, Relaxed);
        let (answer, reads) = program.evaluate(kind);
        let verdict = answer.map_or(Verdict::Fails, |holds| if holds { Verdict::Matches } else { Verdict::Differs });
        memo.remember(kind, reads, verdict);
        verdict
    }

    /// The expression that fails on a kind of device, and how.
    pub(super) fn failure(&self, filter: u32, kind: u32) -> Option<(&str, String)> {
        let selector = self.of(filter).find(|selector| self.ask(selector, kind) != Verdict::Matches)?;
        let failure = selector.program.as_ref().ok()?.evaluate(&self.kinds.all[kind as usize]).0.err()?;
        Some((&selector.expression, failure.to_string()))
    }
}
