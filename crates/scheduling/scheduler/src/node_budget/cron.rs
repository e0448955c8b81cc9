//! Cron schedules of NodePool disruption budgets.
//!
//! Karpenter parses schedules with `robfig/cron/v3` (`ParseStandard`, in UTC). This module reproduces that library's
//! behavior, including its edge cases, because it determines when a budget is active.

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, ToSpan as _};

/// A cron schedule. Each field is a bit set of the allowed values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Schedule {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
}

/// The flag for an unrestricted field (`*` or `?`). If both the day of month and the day of week are restricted, a date
/// only needs to match one of them.
const ANY: u64 = 1 << 63;

/// How many years ahead to search for the next occurrence.
const YEARS: i16 = 5;

struct Bounds {
    min: u32,
    max: u32,
    names: &'static [&'static str],
}

const MINUTES: Bounds = Bounds {
    min: 0,
    max: 59,
    names: &[],
};
const HOURS: Bounds = Bounds {
    min: 0,
    max: 23,
    names: &[],
};
const DAYS: Bounds = Bounds {
    min: 1,
    max: 31,
    names: &[],
};
const MONTHS: Bounds = Bounds {
    min: 1,
    max: 12,
    names: &[
        "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
    ],
};
const WEEKDAYS: Bounds = Bounds {
    min: 0,
    max: 6,
    names: &["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
};

impl Schedule {
    /// Parses five fields or a descriptor such as `@daily`. Returns `None` if Karpenter would also reject the schedule.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let fields = match text.trim() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            fields => fields,
        };
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let [minutes, hours, days, months, weekdays] = fields[..] else {
            return None;
        };

        Some(Self {
            minutes: parse_field(minutes, &MINUTES)?,
            hours: parse_field(hours, &HOURS)?,
            days: parse_field(days, &DAYS)?,
            months: parse_field(months, &MONTHS)?,
            weekdays: parse_field(weekdays, &WEEKDAYS)?,
        })
    }

    /// Returns whether `now` is in a window that starts at an occurrence (inclusive) and lasts for `length` (exclusive).
    ///
    /// A schedule that never occurs, such as February 30, is always active. Karpenter checks whether the next occurrence
    /// is later than now, and gets the zero time (`pkg/apis/v1/nodepool.go`, `IsActive`).
    pub(super) fn is_active(&self, length: SignedDuration, now: Timestamp) -> bool {
        let since = now.checked_sub(length).unwrap_or(Timestamp::MIN);
        self.next_after(since)
            .is_none_or(|occurrence| occurrence <= now)
    }

    /// Returns the first occurrence after `time`, or `None` if there is none within five years.
    pub(super) fn next_after(&self, time: Timestamp) -> Option<Timestamp> {
        let time = TimeZone::UTC.to_datetime(time);
        let last_year = time.year().saturating_add(YEARS);
        let mut date = time.date();
        let mut earliest = Some(time);

        while date.year() <= last_year {
            if let Some(occurrence) = self.first_on(date, earliest) {
                return TimeZone::UTC.to_timestamp(occurrence).ok();
            }
            date = date.checked_add(1.day()).ok()?;
            earliest = None;
        }
        None
    }

    /// Returns the first occurrence on `date` that is later than `after`.
    fn first_on(&self, date: Date, after: Option<DateTime>) -> Option<DateTime> {
        if !has_bit(self.months, date.month()) || !self.has_day(date) {
            return None;
        }

        for hour in (0..24_i8).filter(|&hour| has_bit(self.hours, hour)) {
            for minute in (0..60_i8).filter(|&minute| has_bit(self.minutes, minute)) {
                let occurrence = date.at(hour, minute, 0, 0);
                if after.is_none_or(|after| occurrence > after) {
                    return Some(occurrence);
                }
            }
        }
        None
    }

    fn has_day(&self, date: Date) -> bool {
        let day = has_bit(self.days, date.day());
        let weekday = has_bit(self.weekdays, date.weekday().to_sunday_zero_offset());
        if self.days & ANY != 0 || self.weekdays & ANY != 0 {
            day && weekday
        } else {
            day || weekday
        }
    }
}

fn has_bit(field: u64, number: i8) -> bool {
    field & (1 << number) != 0
}

fn parse_field(text: &str, bounds: &Bounds) -> Option<u64> {
    let mut bits = 0;
    for part in text.split(',').filter(|part| !part.is_empty()) {
        bits |= parse_range(part, bounds)?;
    }
    Some(bits)
}

/// Parses `*`, `?`, `N` or `N-M`, optionally followed by `/STEP`.
fn parse_range(text: &str, bounds: &Bounds) -> Option<u64> {
    let (range, step) = match text.split_once('/') {
        Some((range, step)) => (range, Some(step.parse::<u32>().ok()?)),
        None => (text, None),
    };

    let is_wildcard = matches!(range, "*" | "?");
    let (from, to) = match range.split_once('-') {
        Some((from, to)) => (parse_number(from, bounds)?, parse_number(to, bounds)?),
        None if is_wildcard => (bounds.min, bounds.max),
        None => {
            let from = parse_number(range, bounds)?;
            // `5/15` means from 5 to the end.
            let to = if step.is_some() { bounds.max } else { from };
            (from, to)
        }
    };
    let step = step.unwrap_or(1);
    if from < bounds.min || to > bounds.max || from > to || step == 0 {
        return None;
    }

    let mut bits = 0;
    for number in (from..=to).step_by(step as usize) {
        bits |= 1 << number;
    }
    if is_wildcard && step == 1 {
        bits |= ANY;
    }
    Some(bits)
}

fn parse_number(text: &str, bounds: &Bounds) -> Option<u32> {
    let named = bounds
        .names
        .iter()
        .position(|name| text.eq_ignore_ascii_case(name));
    match named {
        Some(index) => Some(index as u32 + bounds.min),
        None => text.parse().ok(),
    }
}

#[cfg(test)]
mod tests;
