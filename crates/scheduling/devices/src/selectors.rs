//! Compiled selectors and their cached results.
//!
//! A selector is evaluated on first use. Within the cache's limits, the result is reused for devices that have the same
//! values in all fields that the selector read. The cache affects only the run time, not the result.
//!
//! A selector that reads a UUID is evaluated for every device, so thousands of such selectors on thousands of GPUs
//! take minutes.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::cel::kinds::{Kind, Kinds};
use super::cel::{FieldRead, Program, Reads};

/// The maximum number of cached verdicts per selector. A cluster has a few dozen device models. A selector that
/// distinguishes more devices reads a serial number, so its cache entries would never be reused.
const MAX_REMEMBERED: usize = 256;

/// The maximum number of fields in a cache key. A device has at most 32 fields.
const MAX_READS: usize = 32;

/// The result of evaluating selectors for a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Matches = 1,
    NoMatch,
    /// A selector fails to evaluate.
    Fails,
}

#[derive(Debug)]
struct Selector {
    expression: String,
    program: Result<Program, String>,
    cache: Mutex<VerdictCache>,
}

/// One selector's verdicts, by the device properties that they depend on.
#[derive(Debug, Default)]
struct VerdictCache {
    /// The fields that any cached evaluation read.
    reads: Vec<FieldRead>,
    verdicts: HashMap<CacheKey, Verdict>,
    /// The most recently queried kind. The next kind is usually equivalent.
    last: Option<(u32, Verdict)>,
}

/// The device properties that a selector read: the driver, `allowMultipleAllocations` and the field IDs.
type CacheKey = (Arc<str>, bool, Vec<u32>);

impl VerdictCache {
    fn recall(&mut self, kinds: &[Kind], kind_index: u32) -> Option<Verdict> {
        let kind = &kinds[kind_index as usize];
        if let Some((last_kind, verdict)) = self.last
            && self.are_alike(kind, &kinds[last_kind as usize])
        {
            return Some(verdict);
        }

        let verdict = self.verdicts.get(&self.cache_key(kind)).copied();
        self.last = verdict.map(|verdict| (kind_index, verdict));
        verdict
    }

    /// Returns whether two kinds have the same cache key, without allocating the keys.
    fn are_alike(&self, kind: &Kind, other: &Kind) -> bool {
        let is_same = |FieldRead { table, domain, id }: &FieldRead| {
            kind.field(*table, domain, id) == other.field(*table, domain, id)
        };
        kind.driver == other.driver
            && kind.allow_multiple_allocations == other.allow_multiple_allocations
            && self.reads.iter().all(is_same)
    }

    fn cache_key(&self, kind: &Kind) -> CacheKey {
        let field_ids = self
            .reads
            .iter()
            .map(|read| kind.field(read.table, &read.domain, &read.id))
            .map(|field| field.map_or(0, |field| field.number))
            .collect();
        (
            Arc::clone(&kind.driver),
            kind.allow_multiple_allocations,
            field_ids,
        )
    }

    fn remember(&mut self, kind: &Kind, mut reads: Reads, verdict: Verdict) {
        reads.fields.retain(|read| !self.reads.contains(read));
        if reads.depends_on_all || self.reads.len() + reads.fields.len() > MAX_READS {
            return;
        }

        // The keys of the cached verdicts lack the new fields.
        if !reads.fields.is_empty() {
            self.reads.append(&mut reads.fields);
            self.verdicts.clear();
            self.last = None;
        }

        if self.verdicts.len() < MAX_REMEMBERED {
            self.verdicts.insert(self.cache_key(kind), verdict);
        }
    }
}

/// The selectors of a DeviceClass and a request, all of which must match.
#[derive(Debug)]
struct Filter {
    selectors: Vec<u32>,
    /// A [`Verdict`] for each kind, or 0 if it is not evaluated yet.
    verdicts: OnceLock<Vec<AtomicU8>>,
}

/// All selectors of a catalog, and the device kinds that they are evaluated for.
#[derive(Debug, Default)]
pub(super) struct Selectors {
    pub(super) kinds: Kinds,
    compiled: Vec<Selector>,
    selector_ids: HashMap<String, u32>,
    filters: Vec<Filter>,
    filter_ids: HashMap<Vec<u32>, u32>,
    pub(super) evaluations: AtomicU64,
}

impl Selectors {
    /// Compiles an expression once. Returns its ID, or the compile error.
    pub(super) fn intern(&mut self, expression: &str) -> Result<u32, &str> {
        let entry = self.selector_ids.entry(expression.to_owned());
        let id = *entry.or_insert_with(|| {
            self.compiled.push(Selector {
                expression: expression.to_owned(),
                program: Program::compile(expression),
                cache: Mutex::default(),
            });
            self.compiled.len() as u32 - 1
        });

        match &self.compiled[id as usize].program {
            Ok(_) => Ok(id),
            Err(problem) => Err(problem),
        }
    }

    /// Returns the ID of the filter that combines these selectors.
    pub(super) fn filter(&mut self, selectors: Vec<u32>) -> u32 {
        let entry = self.filter_ids.entry(selectors);
        *entry.or_insert_with_key(|selectors| {
            self.filters.push(Filter {
                selectors: selectors.clone(),
                verdicts: OnceLock::new(),
            });
            self.filters.len() as u32 - 1
        })
    }

    /// Resizes the verdict caches. Must be called after kinds are added.
    pub(super) fn grow(&mut self) {
        for filter in &mut self.filters {
            if let Some(verdicts) = filter.verdicts.get_mut() {
                verdicts.resize_with(self.kinds.all.len(), AtomicU8::default);
            }
        }
    }

    pub(super) fn expressions(&self, filter: u32) -> impl Iterator<Item = &str> {
        self.in_filter(filter).map(|selector| &*selector.expression)
    }

    fn in_filter(&self, filter: u32) -> impl Iterator<Item = &Selector> {
        self.filters[filter as usize]
            .selectors
            .iter()
            .map(|id| &self.compiled[*id as usize])
    }

    /// Returns the verdict of the first selector that does not match, or `Matches` if all match.
    #[inline]
    pub(super) fn verdict(&self, filter: u32, kind: u32) -> Verdict {
        let verdicts = self.filters[filter as usize].verdicts.get();
        match verdicts.map_or(0, |verdicts| verdicts[kind as usize].load(Relaxed)) {
            1 => Verdict::Matches,
            2 => Verdict::NoMatch,
            3 => Verdict::Fails,
            _ => self.evaluate_filter(filter, kind),
        }
    }

    /// Computes a filter's verdict for a kind, and caches it.
    #[cold]
    fn evaluate_filter(&self, filter: u32, kind: u32) -> Verdict {
        let verdict = self
            .in_filter(filter)
            .map(|selector| self.selector_verdict(selector, kind))
            .find(|verdict| *verdict != Verdict::Matches)
            .unwrap_or(Verdict::Matches);

        let empty_cache = || self.kinds.all.iter().map(|_| AtomicU8::default()).collect();
        let verdicts = self.filters[filter as usize]
            .verdicts
            .get_or_init(empty_cache);
        verdicts[kind as usize].store(verdict as u8, Relaxed);
        verdict
    }

    fn selector_verdict(&self, selector: &Selector, kind: u32) -> Verdict {
        let Some(known_matches) = &self.kinds.all[kind as usize].inferred_by else {
            return self.evaluate(selector, kind);
        };

        // The device is known only from an allocation. That allocation's selectors are assumed to match. For any other
        // selector, an evaluation error is treated as no match.
        let is_match = known_matches.contains(&selector.expression)
            || self.evaluate(selector, kind) == Verdict::Matches;
        if is_match {
            Verdict::Matches
        } else {
            Verdict::NoMatch
        }
    }

    fn evaluate(&self, selector: &Selector, kind: u32) -> Verdict {
        let Ok(program) = &selector.program else {
            return Verdict::Fails;
        };

        let mut cache = selector
            .cache
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = cache.recall(&self.kinds.all, kind) {
            return cached;
        }

        let kind = &self.kinds.all[kind as usize];
        self.evaluations.fetch_add(1, Relaxed);
        let (result, reads) = program.evaluate(kind);
        let verdict = match result {
            Ok(true) => Verdict::Matches,
            Ok(false) => Verdict::NoMatch,
            Err(_) => Verdict::Fails,
        };

        cache.remember(kind, reads, verdict);
        verdict
    }

    /// Returns the expression that fails for a device kind, and its error message.
    pub(super) fn failure(&self, filter: u32, kind: u32) -> Option<(&str, String)> {
        let selector = self
            .in_filter(filter)
            .find(|selector| self.selector_verdict(selector, kind) != Verdict::Matches)?;
        let program = selector.program.as_ref().ok()?;

        // Only verdicts are cached, so evaluate the selector again for its error.
        let (result, _) = program.evaluate(&self.kinds.all[kind as usize]);
        let failure = result.err()?;
        Some((&selector.expression, failure.to_string()))
    }
}
