//! When schedules are due.

use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use levee_proto::api::{MAX_SCHEDULES, Problem, ProblemKind};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The times of a schedule.
pub struct Times(Cron);

impl Times {
    /// Reads the five fields of cron, or a word such as `@daily`.
    pub fn parse(text: &str) -> Result<Times, Problem> {
        let parser = CronParser::builder().seconds(Seconds::Disallowed).year(Year::Disallowed).build();
        parser.parse(text).map(Times).map_err(|e| {
            let detail = format!(
                "'{text}' is not a valid schedule ({e}): use minute, hour, day of the month, month and day of the \
                 week as in '0 3 * * *', or @hourly, @daily, @weekly, @monthly"
            );
            Problem::new(ProblemKind::Invalid, detail)
        })
    }

    /// The last time up to now, both in milliseconds since 1970.
    pub fn last(&self, now_ms: u64) -> Option<u64> {
        let found = self.0.find_previous_occurrence(&time(now_ms)?, true).ok()?;
        found.timestamp().as_millisecond().try_into().ok()
    }

    /// The first time after now.
    pub fn next(&self, now_ms: u64) -> Option<u64> {
        let found = self.0.find_next_occurrence(&time(now_ms)?, false).ok()?;
        found.timestamp().as_millisecond().try_into().ok()
    }
}

/// [`Times::next`] with a cache, because health checks repeat it for every schedule, and the search for a rare date
/// takes milliseconds.
pub fn next_cached(text: &str, after_ms: u64) -> Option<u64> {
    static CACHE: Mutex<BTreeMap<(u64, String), Option<u64>>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if cache.len() > 2 * MAX_SCHEDULES {
        cache.clear();
    }
    *cache.entry((after_ms, text.into())).or_insert_with(|| Times::parse(text).ok()?.next(after_ms))
}

fn time(ms: u64) -> Option<ZonedDateTime> {
    Some(Timestamp::from_millisecond(ms.try_into().ok()?).ok()?.to_zoned_datetime(TimeZone::UTC))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_cron() {
        const HOUR: u64 = 3_600_000;
        // Ten hours into 1970, a Thursday.
        let now = 10 * HOUR + 1;
        for (text, last, next) in [
            ("0 3 * * *", 3, 27),
            ("@daily", 0, 24),
            ("@hourly", 10, 11),
            ("0 */4 * * *", 8, 12),
            ("0 12 * * mon", 0, 108),
        ] {
            let times = Times::parse(text).expect("good");
            if last > 0 {
                assert_eq!(times.last(now), Some(last * HOUR), "{text}");
            }
            assert_eq!(times.next(now), Some(next * HOUR), "{text}");
        }
        assert_eq!(Times::parse("0 * * * *").expect("good").last(10 * HOUR), Some(10 * HOUR));
        for bad in ["", "* * * *", "0 0 3 * * *", "61 * * * *", "tomorrow", "@never"] {
            assert!(Times::parse(bad).is_err(), "{bad}");
        }
    }
}
