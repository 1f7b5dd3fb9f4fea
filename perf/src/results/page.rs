//! A result as a page for people: one file that needs nothing else, with each chart as a file beside it.

use std::fmt::{Result as Written, Write};
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::Args;
use levee_harness::spread::Spread;
use quick_xml::escape::escape;

use super::charts::{Section, sections};
use super::{Measured, Record, SUBJECT, Workload, explain, table, units};
use crate::figures;

const PAGE_STYLE: &str = include_str!("page.css");
/// Beside the file of the result.
const PAGE: &str = "report.html";
const CHARTS: &str = "charts";

#[derive(Clone, Debug, Args)]
pub struct ReportOptions {
    /// Result of `levee-bench suite`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

/// Makes the page of a stored result again, and returns the table.
pub fn run(options: &ReportOptions) -> Result<String> {
    let record = Record::read(&options.file)?;
    let page = write(&record, &options.file)?;
    Ok(format!("{}report: {}\n", table::show(&record), page.display()))
}

/// Writes the page and the charts beside the result's `file`; where the page is.
pub fn write(record: &Record, file: &Path) -> Result<PathBuf> {
    let dir = file.parent().unwrap_or(Path::new(""));
    let sections = sections(record)?;
    for (name, chart) in sections.iter().flat_map(|section| &section.charts) {
        figures::write_text(&dir.join(CHARTS).join(format!("{name}.svg")), chart)?;
    }
    let page = dir.join(PAGE);
    figures::write_text(&page, &show(record, &sections))?;
    Ok(page)
}

fn show(record: &Record, sections: &[Section]) -> String {
    let mut out = String::new();
    // Writing to a string does not fail.
    let _ = write_page(&mut out, record, sections);
    out
}

fn write_page(out: &mut String, record: &Record, sections: &[Section]) -> Written {
    let title = "Levee beside its peers";
    writeln!(out, "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\"/>")?;
    writeln!(out, "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"/>")?;
    writeln!(out, "<title>{title}</title>\n<style>\n{PAGE_STYLE}</style>\n</head>\n<body>\n<h1>{title}</h1>")?;
    write_origin(out, record)?;
    for section in sections {
        writeln!(out, "<h2>{}</h2>\n<p>{}</p>\n<div class=\"charts\">", section.title, section.text)?;
        for (_, chart) in &section.charts {
            out.push_str(chart);
        }
        writeln!(out, "</div>")?;
    }
    write_table(out, record)?;
    writeln!(out, "</body>\n</html>")
}

fn write_origin(out: &mut String, record: &Record) -> Written {
    let origin = &record.origin;
    let commit = origin.commit.as_deref().unwrap_or("unknown");
    let rounds = format!("{} of {} s for each system and workload", record.rounds(), record.seconds);
    let machine = origin.machine.to_string();
    writeln!(out, "<dl>")?;
    for (name, value) in [("Date", &*origin.date), ("Commit", commit), ("Machine", &*machine), ("Rounds", &*rounds)] {
        writeln!(out, "<dt>{name}</dt><dd>{}</dd>", escape(value))?;
    }
    for system in record.systems() {
        writeln!(out, "<dt><b>{}</b></dt><dd>{}</dd>", escape(system), explain(system))?;
    }
    writeln!(out, "</dl>")
}

fn write_table(out: &mut String, record: &Record) -> Written {
    writeln!(
        out,
        "<h2>Figures</h2>\n<p>Medians of all rounds, with the lowest and the highest. Ratios are taken within each \
         round.</p>\n<div class=\"wide\">\n<table>\n<tr><th>Workload</th><th>System</th><th>Requests/s</th>\
         <th>Levee over this</th><th>Median latency</th><th>99 %</th><th>99.9 %</th><th>CPU per request</th></tr>"
    )?;
    for workload in &record.workloads {
        let systems = record.systems();
        for (index, system) in systems.iter().enumerate() {
            let first = if index == 0 { escape(&workload.name) } else { "".into() };
            write_row(out, record, workload, system, &first)?;
        }
    }
    writeln!(out, "</table>\n</div>")
}

fn write_row(out: &mut String, record: &Record, workload: &Workload, system: &str, first: &str) -> Written {
    let times = |us: fn(&Measured) -> f64| cell(record.spread(system, &workload.name, us), units::time);
    let ratio = record.ratio(SUBJECT, system, &workload.name).filter(|_| system != SUBJECT);
    writeln!(
        out,
        "<tr><th>{first}</th><td>{}</td>{}{}{}{}{}{}</tr>",
        escape(system),
        cell(record.spread(system, &workload.name, |m| m.iops), units::rate),
        cell(ratio, |ratio| format!("{ratio:.2} ×")),
        times(|m| m.p50_us),
        times(|m| m.p99_us),
        times(|m| m.p999_us),
        times(|m| m.cpu_us_per_io)
    )
}

fn cell(spread: Option<Spread>, show: fn(f64) -> String) -> String {
    let Some(Spread { median, min, max, .. }) = spread else { return "<td></td>".into() };
    format!("<td>{} <small>{} to {}</small></td>", show(median), show(min), show(max))
}

#[cfg(test)]
mod tests {
    use super::super::example;
    use super::*;
    use crate::plot::check;

    fn page(record: &Record) -> String {
        let text = show(record, &sections(record).unwrap());
        check(&text);
        text
    }

    #[test]
    fn a_page_needs_nothing_else_and_escapes_names() {
        let mut record = example(&[("levee", &[1000.0, 2000.0]), ("a<script>&", &[500.0, 500.0])]);
        record.origin.machine.cpu = "Core \"<i>\" & more".into();
        record.workloads[0].name = "<x>".into();
        let text = page(&record);
        assert!(
            text.contains("a&lt;script&gt;&amp;") && text.contains("Core &quot;&lt;i&gt;&quot; &amp; more"),
            "{text}"
        );
        assert!(!text.contains("<script") && !text.contains("src=") && !text.contains("href="), "{text}");
    }

    #[test]
    fn nothing_makes_a_page_too() {
        page(&example(&[]));
        let mut record = example(&[("raw", &[0.0])]);
        record.runs[0].measured.distribution_us.clear();
        page(&record);
    }

    #[test]
    fn a_stored_result_gives_its_page_and_its_charts() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("result.json");
        example(&[("levee", &[1000.0])]).write(&file).unwrap();
        let table = run(&ReportOptions { file }).unwrap();
        assert!(table.contains("randwrite-qd1") && table.contains("report.html"), "{table}");
        for file in [PAGE, "charts/iops.svg", "charts/latency-randwrite-qd1.svg"] {
            check(&std::fs::read_to_string(dir.path().join(file)).unwrap());
        }
    }
}
