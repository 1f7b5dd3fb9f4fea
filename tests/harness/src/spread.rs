//! What several rounds gave for one figure: the median, and how far the rounds lie apart.
//!
//! The median and not the mean, so that one round that something else on the machine disturbed does not count.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Spread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
    #[serde(skip)]
    pub rounds: usize,
}

impl Spread {
    /// None without a value. What is no finite number does not count.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut values: Vec<f64> = values.into_iter().filter(|value| value.is_finite()).collect();
        values.sort_by(f64::total_cmp);
        let (min, max) = (*values.first()?, *values.last()?);
        let (below, above) = (values[(values.len() - 1) / 2], values[values.len() / 2]);
        Some(Spread { median: (below + above) / 2.0, min, max, rounds: values.len() })
    }

    /// The distance between the farthest rounds as a part of the median, which is not zero.
    pub fn width(&self) -> f64 {
        (self.max - self.min) / self.median
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_lies_between_the_farthest_rounds() {
        let odd = Spread::of([30.0, 10.0, 11.0]).unwrap();
        assert_eq!((odd.min, odd.median, odd.max, odd.rounds), (10.0, 11.0, 30.0, 3));
        let even = Spread::of([4.0, 1.0, 2.0, 100.0]).unwrap();
        assert_eq!(even.median, 3.0);
        assert_eq!(Spread::of([8.0, 12.0]).unwrap().width(), 0.4);
    }

    #[test]
    fn what_is_no_number_does_not_count() {
        assert_eq!(Spread::of([]), None);
        assert_eq!(Spread::of([f64::NAN, f64::INFINITY]), None);
        assert_eq!(Spread::of([f64::NAN, 5.0]).map(|s| s.median), Some(5.0));
    }
}
