//! Tables: which rows they have, in which order, and how they look.

use crate::cli::{Listing, Order};
use crate::errors::Usage;
use levee_proto::units::parse_size;
use std::cmp::Ordering;

/// What stands above a list. The first column names its things.
pub struct Columns<'a> {
    pub always: &'a [&'a str],
    /// With `-o wide` only.
    pub wide: &'a [&'a str],
}

impl Columns<'_> {
    /// The position of a column, whatever the case of its name; `LAST RUN` may be called `last-run`.
    fn find(&self, name: &str) -> Result<usize, Usage> {
        let all = || self.always.iter().chain(self.wide);
        let is = |column: &&&str| column.replace(' ', "-").eq_ignore_ascii_case(&name.replace(' ', "-"));
        all().position(|column| is(&column)).ok_or_else(|| {
            let names: Vec<String> = all().map(|column| column.replace(' ', "-").to_lowercase()).collect();
            Usage(format!("there is no column '{name}': use {}", names.join(", ")))
        })
    }
}

/// Columns of Levee's own words and units. All others may hold names, whose case matters.
const CASELESS: [&str; 17] = [
    "ANSWERS",
    "CAPACITY",
    "CLASS",
    "DATA",
    "ENCRYPT",
    "EXCLUSIVE",
    "FORMAT",
    "GUEST",
    "LIMITS",
    "PROTECTED",
    "PROVISIONED",
    "ROLE",
    "SIZE",
    "STATE",
    "STORED",
    "USED",
    "WRITTEN",
];

/// Whether a row passes all filters.
fn passes(how: &Listing, columns: &Columns<'_>, row: &[String], ignore_case: bool) -> bool {
    how.filter.iter().all(|filter| {
        let Ok(column) = columns.find(&filter.column) else { return false };
        match ignore_case || CASELESS.contains(&filter.column.to_uppercase().as_str()) {
            true => selects(&filter.pattern.to_lowercase(), &row[column].to_lowercase()),
            false => selects(&filter.pattern, &row[column]),
        }
    })
}

/// A warning if the filters select nothing only because of the case of a name.
pub fn case_warning<T>(how: &Listing, columns: &Columns<'_>, rows: &[(T, Vec<String>)]) -> Option<String> {
    let first = |ignore_case| rows.iter().find(|(_, row)| passes(how, columns, row, ignore_case));
    let (_, missed) = first(true).filter(|_| first(false).is_none())?;
    Some(format!("levee: warning: names and labels are case-sensitive, so --filter does not select {}", missed[0]))
}

/// The rows that are asked for, in the order that is; each with what it belongs to.
pub fn arranged<T>(
    how: &Listing,
    columns: &Columns<'_>,
    mut rows: Vec<(T, Vec<String>)>,
) -> Result<Vec<(T, Vec<String>)>, Usage> {
    how.filter.iter().try_for_each(|filter| columns.find(&filter.column).map(drop))?;
    rows.retain(|(_, row)| passes(how, columns, row, false));
    if let Some(Order { column, descending }) = &how.sort_by {
        let column = columns.find(column)?;
        rows.sort_by(|(_, a), (_, b)| {
            let order = compare(&a[column], &b[column]);
            if *descending { order.reverse() } else { order }
        });
    }
    Ok(rows)
}

/// Whether a pattern fits a cell, or one entry of it: `serving` and `degraded` both select `serving, 3 degraded`.
fn selects(pattern: &str, cell: &str) -> bool {
    let uncounted = cell.split(", ").skip(1).filter_map(|entry| {
        entry.split_once(' ').filter(|(count, _)| count.parse::<u64>().is_ok()).map(|(_, what)| what)
    });
    cell.split(", ").chain(uncounted).chain([cell]).any(|text| fits(pattern, text))
}

/// Whether a text is what a pattern says; `*` in it stands for anything.
fn fits(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(mut text) = text.strip_prefix(start) else { return false };
    let parts: Vec<&str> = rest.split('*').collect();
    let (last, between) = parts.split_last().expect("splitting yields something");
    for part in between {
        match text.find(part) {
            Some(at) => text = &text[at + part.len()..],
            None => return false,
        }
    }
    text.ends_with(last)
}

/// Numbers and sizes by how much they are, before all else by its letters.
fn compare(a: &str, b: &str) -> Ordering {
    match (amount(a), amount(b)) {
        (Some(x), Some(y)) => x.total_cmp(&y),
        (x, y) => y.is_some().cmp(&x.is_some()).then_with(|| a.cmp(b)),
    }
}

fn amount(text: &str) -> Option<f64> {
    text.parse().ok().or_else(|| parse_size(&text.replace(' ', "")).ok().map(|bytes| bytes as f64))
}

/// Between columns.
const GAP: usize = 2;

pub fn render(header: &[&str], rows: Vec<Vec<String>>, coloured: bool) -> String {
    let lengths = |column: usize| rows.iter().map(move |row| row[column].chars().count());
    let width = |column: usize| lengths(column).max().unwrap_or(0).max(header[column].len());
    let widths: Vec<usize> = (0..header.len()).map(width).collect();
    let line = |cells: &mut dyn Iterator<Item = (&str, Option<&str>)>| {
        let mut line = String::new();
        for ((text, colour), width) in cells.zip(&widths) {
            let gap = width + GAP - text.chars().count();
            match colour {
                Some(colour) => line.push_str(&format!("\x1b[{colour}m{text}\x1b[0m{:gap$}", "")),
                None => line.push_str(&format!("{text}{:gap$}", "")),
            }
        }
        line.trim_end().to_string()
    };
    let mut lines = vec![line(&mut header.iter().map(|name| (*name, coloured.then_some("1"))))];
    let state = header.iter().position(|name| *name == "STATE").filter(|_| coloured);
    for row in &rows {
        let cells = row.iter().enumerate();
        lines.push(line(&mut cells.map(|(i, text)| (text.as_str(), colour(text).filter(|_| state == Some(i))))));
    }
    lines.join("\n")
}

/// Green is what is healthy, red what stops something, yellow what lies between.
fn colour(state: &str) -> Option<&'static str> {
    const STOPPED: [&str; 10] =
        ["down", "dead", "failed", "unreachable", "missing", "stalled", "wait", "full", "unfinished", "blocked"];
    match state {
        "-" | "" => None,
        _ if STOPPED.iter().any(|word| state.contains(word)) => Some("31"),
        "up" | "in service" | "serving" | "serving, read-only" | "done" => Some("32"),
        _ if state.starts_with("detached") || state == "stopped" => None,
        _ => Some("33"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Filter;

    #[test]
    fn rows_are_chosen_and_put_in_order() {
        let columns = Columns { always: &["VOLUME", "SIZE"], wide: &["LAST RUN"] };
        let rows = || [("vm2", "512 MiB", "b"), ("vm1", "10 GiB", "a"), ("db", "2 GiB", "a")];
        let names = |filter: &[(&str, &str)], sort_by: Option<(&str, bool)>| {
            let filter = filter.iter().map(|(c, p)| Filter { column: c.to_string(), pattern: p.to_string() }).collect();
            let sort_by = sort_by.map(|(column, descending)| Order { column: column.into(), descending });
            let how = Listing { filter, sort_by, watch: false };
            let rows = rows().map(|(name, size, run)| (name, [name, size, run].map(String::from).to_vec()));
            arranged(&how, &columns, rows.into()).map(|rows| rows.into_iter().map(|(name, _)| name).collect::<Vec<_>>())
        };
        assert_eq!(names(&[], None).unwrap(), ["vm2", "vm1", "db"]);
        assert_eq!(names(&[], Some(("size", false))).unwrap(), ["vm2", "db", "vm1"]);
        assert_eq!(names(&[("volume", "vm*")], Some(("volume", false))).unwrap(), ["vm1", "vm2"]);
        assert_eq!(names(&[("last-run", "a")], Some(("SIZE", true))).unwrap(), ["vm1", "db"]);
        assert!(names(&[("volume", "VM1")], None).unwrap().is_empty(), "names are case-sensitive");
        assert_eq!(names(&[("size", "*gib")], None).unwrap(), ["vm1", "db"]);
        assert!(names(&[("color", "red")], None).unwrap_err().0.contains("volume, size, last-run"));
    }

    #[test]
    fn filters_select_entries_of_a_cell() {
        assert!(selects("serving", "serving, 3 degraded") && selects("degraded", "serving, 3 degraded"));
        assert!(selects("team=db", "a=b, team=db") && !selects("team=db", "team=db2, my-team=db"));
    }

    #[test]
    fn patterns_have_stars_anywhere() {
        for (pattern, fitting) in [("serving", true), ("s*", true), ("*ing", true), ("s*v*g", true), ("*", true)] {
            assert_eq!(fits(pattern, "serving"), fitting, "{pattern}");
        }
        for pattern in ["serv", "a*", "*x*", "serving*serving", "ing*"] {
            assert!(!fits(pattern, "serving"), "{pattern}");
        }
    }

    #[test]
    fn columns_are_as_wide_as_what_they_hold() {
        let rows = || vec![vec!["vm1".into(), "up".into()], vec!["a-long-name".into(), "-".into()]];
        assert_eq!(render(&["NAME", "STATE"], rows(), false), "NAME         STATE\nvm1          up\na-long-name  -");
        assert!(render(&["NAME", "STATE"], rows(), true).contains("\x1b[32mup\x1b[0m"));
    }
}
