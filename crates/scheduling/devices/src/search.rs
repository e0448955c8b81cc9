//! Finds the first allocation that satisfies all requests of a pod, in kube-scheduler's order: claims, requests,
//! alternatives, devices.
//!
//! The first attempt is greedy and usually succeeds. If it fails, the search restarts with backtracking and skips
//! branches that cannot succeed (`prune.rs`). Pruning does not change which allocation comes first.

mod picks;
mod prune;

use std::ops::Range;

use self::picks::{Fit, Picks};
use self::prune::Pruning;
use super::claim::{Alternative, Constraint, MAX_RESULTS};
use super::query::{AllocationQuery, Cause};
use super::selectors::Verdict;
use super::usage::Obstacle;
use super::{Allocation, AllocationError, DeviceId};

/// The maximum number of device checks per search. They take under a second; kube-scheduler stops after ten seconds.
pub(super) const MAX_STEPS: usize = 2_000_000;

/// The maximum number of devices per pod, because the search recurses once per device. It equals 16 full-size claims.
pub(super) const MAX_DEVICES: usize = 512;

/// A request of one of the pod's claims.
struct Demand {
    claim: usize,
    request: usize,
    /// A range in [`Search::choices`].
    choices: Range<usize>,
}

/// One alternative for satisfying a request.
struct Choice<'a> {
    alternative: &'a Alternative,
    claim: usize,
    /// All constraints of the claim.
    constraints: &'a [Constraint],
    count: usize,
    /// A range in [`Search::candidates`].
    candidates: Range<usize>,
}

#[derive(Clone, Copy)]
struct Candidate {
    device: DeviceId,
    availability: Availability,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Availability {
    Available,
    /// A device that an `All` request selects but cannot have.
    Unavailable,
    /// Unavailable only because of its capacity, which kube-scheduler checks after the constraints.
    Full,
    /// A selector fails on the device. Reaching it aborts the search.
    Fails,
}

/// The reason why a branch produced no allocation.
enum Stop {
    DeadEnd,
    /// The claim exceeds the device limit with any choice of devices. Only another alternative can help.
    TooManyResults,
    /// The search needs to backtrack, which the first attempt does not do.
    FirstAttempt,
    /// The search ends with this error.
    Aborted(AllocationError),
}

/// The search position: `picked` devices are selected for `choice`, and `from` is the next candidate to try.
#[derive(Clone, Copy)]
struct Position {
    demand: usize,
    choice: usize,
    picked: usize,
    from: usize,
}

/// Constraints of one claim that a search ignores, to test whether they block the allocation.
pub(super) struct WaivedConstraints {
    pub(super) claim: usize,
    pub(super) indexes: Range<usize>,
}

pub(super) struct Search<'a> {
    query: AllocationQuery<'a>,
    demands: Vec<Demand>,
    choices: Vec<Choice<'a>>,
    candidates: Vec<Candidate>,
    picks: Picks<'a>,
    is_first_attempt: bool,
    pruning: Option<Pruning>,
    /// The furthest request reached, which is reported as the cause of a failure.
    furthest: usize,
    steps: usize,
}

impl<'a> Search<'a> {
    /// Creates a search and collects the candidates of its requests. Omits the requests beyond the search's limits.
    pub(super) fn new(query: AllocationQuery<'a>, waived: Option<WaivedConstraints>) -> Self {
        let mut demands = Vec::new();
        let mut choices = Vec::new();
        let mut candidates = Vec::with_capacity(16);
        'claims: for (claim_index, spec) in query.claims.iter().enumerate() {
            let claim = query.catalog.get(*spec);
            // Each request needs a device, so a search cannot get past `MAX_DEVICES + 1` requests.
            let max_requests = MAX_DEVICES + 1 - demands.len();
            for (request_index, request) in claim.requests.iter().enumerate().take(max_requests) {
                let first_choice = choices.len();
                for alternative in &request.alternatives {
                    let first = candidates.len();
                    collect_candidates(&query, alternative, &mut candidates);
                    choices.push(Choice {
                        alternative,
                        claim: claim_index,
                        constraints: &claim.constraints,
                        count: alternative.count.unwrap_or(candidates.len() - first),
                        candidates: first..candidates.len(),
                    });
                }
                demands.push(Demand {
                    claim: claim_index,
                    request: request_index,
                    choices: first_choice..choices.len(),
                });

                // Each candidate is charged as a step, so the search will stop before it tries any device.
                if candidates.len() > MAX_STEPS {
                    break 'claims;
                }
            }
        }

        let steps = candidates.len();
        Self {
            query,
            demands,
            choices,
            candidates,
            picks: Picks::new(query, waived),
            is_first_attempt: true,
            pruning: None,
            furthest: 0,
            steps,
        }
    }

    pub(super) fn run(mut self) -> Result<Vec<Allocation>, AllocationError> {
        let mut outcome = self.satisfy(0);
        if matches!(outcome, Err(Stop::FirstAttempt)) {
            self.is_first_attempt = false;
            self.picks.clear();
            // An error applies only if kube-scheduler would reach it, so do not prune if an error is possible.
            self.pruning = (!self.may_meet_error()).then(|| Pruning::new(&self));
            outcome = self.satisfy(0);
        }

        match outcome {
            Ok(()) => Ok(self.picks.allocations()),
            Err(Stop::Aborted(error)) => Err(error),
            Err(_) => Err(self.error(self.furthest, Cause::NoCombination)),
        }
    }

    fn may_meet_error(&self) -> bool {
        let has_failing_selector = self
            .candidates
            .iter()
            .any(|candidate| candidate.availability == Availability::Fails);
        has_failing_selector
            || self
                .choices
                .iter()
                .any(|choice| choice.alternative.is_for_all_under_constraint())
    }

    fn error(&self, demand: usize, cause: Cause) -> AllocationError {
        match self.demands.get(demand) {
            Some(demand) => AllocationError::new(demand.claim, demand.request, cause),
            None => AllocationError::new(0, 0, cause),
        }
    }

    fn abort(&self, demand: usize, cause: Cause) -> Result<(), Stop> {
        Err(Stop::Aborted(self.error(demand, cause)))
    }

    /// Satisfies a request and all following requests.
    fn satisfy(&mut self, demand: usize) -> Result<(), Stop> {
        if self.steps > MAX_STEPS {
            return self.abort(self.furthest, Cause::TooManySteps);
        }
        let Some(Demand { claim, choices, .. }) = self.demands.get(demand) else {
            return Ok(());
        };
        let claim = *claim;
        let choices = choices.clone();
        self.furthest = self.furthest.max(demand);

        let state = self.state_key(demand);
        if self.has_failed(state.as_ref()) {
            return Err(Stop::DeadEnd);
        }

        let mut stop = Stop::TooManyResults;
        for choice in choices {
            let Choice {
                count,
                ref candidates,
                ..
            } = self.choices[choice];
            let outcome = if count == 0 {
                // An `All` request that matches no device fails.
                Err(Stop::DeadEnd)
            } else if count > MAX_RESULTS - self.picks.of_claim(claim).count() {
                Err(Stop::TooManyResults)
            } else {
                self.pick(Position {
                    demand,
                    choice,
                    picked: 0,
                    from: candidates.start,
                })
            };

            match outcome {
                Err(Stop::DeadEnd) => stop = Stop::DeadEnd,
                Err(Stop::TooManyResults) => {}
                done => return done,
            }
        }

        self.note_failure(state);
        // The device limit is per claim, so it does not rule out other devices for an earlier claim.
        let starts_claim = self.demands[demand].request == 0;
        Err(if starts_claim { Stop::DeadEnd } else { stop })
    }

    /// Picks the remaining devices of a choice, then satisfies the following requests.
    fn pick(&mut self, position: Position) -> Result<(), Stop> {
        let Choice {
            alternative,
            count,
            ref candidates,
            ..
        } = self.choices[position.choice];
        if position.picked == count {
            return self.satisfy(position.demand + 1);
        }
        if self.picks.len() == MAX_DEVICES {
            return self.abort(position.demand, Cause::TooManyDevices);
        }

        // An `All` request needs every candidate, so it cannot skip the next one.
        let is_for_all = alternative.count.is_none();
        let end = if is_for_all {
            position.from + 1
        } else {
            candidates.end
        };
        if !self.is_promising(position) {
            return Err(Stop::DeadEnd);
        }

        let mut failed_classes = Vec::new();
        for index in position.from..end {
            self.steps += 1;
            if self.steps > MAX_STEPS {
                return self.abort(self.furthest, Cause::TooManySteps);
            }

            let Candidate {
                device,
                availability,
            } = self.candidates[index];
            let choice = &self.choices[position.choice];
            match (availability, self.picks.fit(choice, device)) {
                (Availability::Unavailable, _) | (_, Fit::InUse) => continue,
                (Availability::Fails, _) => {
                    let cause = Cause::SelectorFails {
                        filter: alternative.filter,
                        device,
                    };
                    return self.abort(position.demand, cause);
                }
                (_, Fit::BreaksConstraint) if is_for_all => {
                    return self.abort(position.demand, Cause::AllBreakConstraint(device));
                }
                (Availability::Full, _) | (_, Fit::BreaksConstraint | Fit::TooLittleLeft) => {
                    continue;
                }
                (_, Fit::Fits) => {}
            }

            let class = self.equivalence_class(device);
            if class.is_some_and(|class| failed_classes.contains(&class)) {
                continue;
            }

            self.picks.push(choice, position.choice, device);
            let next = Position {
                picked: position.picked + 1,
                from: index + 1,
                ..position
            };
            match self.pick(next) {
                Err(Stop::DeadEnd) if self.is_first_attempt => return Err(Stop::FirstAttempt),
                Err(Stop::DeadEnd) => self.picks.pop(),
                Err(Stop::TooManyResults) => {
                    self.picks.pop();
                    return Err(Stop::TooManyResults);
                }
                done => return done,
            }
            failed_classes.extend(class);
        }

        Err(Stop::DeadEnd)
    }
}

/// Appends the devices that the search tries for an alternative. For `All`, these include the unavailable ones.
fn collect_candidates(
    query: &AllocationQuery<'_>,
    alternative: &Alternative,
    candidates: &mut Vec<Candidate>,
) {
    if alternative.count.is_some() {
        query.candidates(alternative, |device, verdict| {
            let availability = if verdict == Verdict::Fails {
                Availability::Fails
            } else {
                Availability::Available
            };
            candidates.push(Candidate {
                device,
                availability,
            });
        });
    } else {
        candidates.extend(query.all_matching(alternative).map(|device| {
            let availability = match query.obstacle(alternative, device) {
                None => Availability::Available,
                Some(Obstacle::Capacity(_)) => Availability::Full,
                Some(_) => Availability::Unavailable,
            };
            Candidate {
                device,
                availability,
            }
        }));
    }
}
