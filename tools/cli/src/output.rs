//! What a command prints: tables and lines for people, or one document for programs.

use crate::advice::Selection;
use crate::cli::{Format, Global, Listing};
use crate::errors::{ReaderGone, Usage};
use crate::table::{Columns, arranged, case_warning, render};
use indicatif::{ProgressBar, ProgressStyle};
use levee_host::progress::{Progress, Update};
use levee_host::transfer::Job;
use serde::Serialize;
use serde_json::Value;
use std::io::{BufRead, IsTerminal, Write};
use std::time::Duration;

/// A change to each document before it is printed.
pub type Amendment = Box<dyn Fn(&mut Value) + Send + Sync>;

/// Where results go. Standard output carries results only; hints and progress go to standard error.
pub struct Output {
    format: Format,
    /// A program reads the result.
    pub json: bool,
    /// What is deleted was meant.
    yes: bool,
    coloured: bool,
    amendment: Option<Amendment>,
    selection: Selection,
}

impl Output {
    pub fn new(global: &Global) -> Output {
        let format = global.format();
        let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Output {
            format,
            json: matches!(format, Format::Json | Format::Yaml),
            yes: global.yes,
            coloured: std::io::stdout().is_terminal() && !is_plain,
            amendment: None,
            selection: Selection::default(),
        }
    }

    /// For a command line that could not be understood, but for that a program reads what comes.
    pub fn for_programs() -> Output {
        let selection = Selection::default();
        Output { format: Format::Json, json: true, yes: false, coloured: false, amendment: None, selection }
    }

    /// Adds options to the commands that messages for people advise.
    pub fn advising(self, selection: Selection) -> Output {
        if self.json { self } else { Output { selection, ..self } }
    }

    pub fn is_wide(&self) -> bool {
        self.format == Format::Wide
    }

    /// The same output, but for what is done to its documents.
    pub fn amended(&self, amendment: Amendment) -> Output {
        Output { amendment: Some(amendment), selection: self.selection.clone(), ..*self }
    }

    /// Prints the command's result: `document` for programs, or what `text` makes for people.
    pub fn result<T: Serialize>(&self, document: &T, text: impl FnOnce() -> String) -> anyhow::Result<()> {
        if self.json {
            return self.document(document);
        }
        let names = if self.format == Format::Name { names(&serde_json::to_value(document)?) } else { Vec::new() };
        self.lines(&if names.is_empty() { self.selection.complete(&text()) } else { names.join("\n") })
    }

    /// Prints a list: those of the `items` that are asked for, in the order that is. `row`: what stands in the columns.
    /// `nothing`: what a person is told if there are no items at all.
    pub fn list<T: Serialize>(
        &self,
        how: &Listing,
        items: &[T],
        columns: &Columns<'_>,
        row: impl Fn(&T) -> Vec<String>,
        nothing: &str,
    ) -> anyhow::Result<()> {
        if how.watch {
            self.clear()?;
        }
        let rows: Vec<_> = items.iter().map(|item| (item, row(item))).collect();
        case_warning(how, columns, &rows).iter().for_each(|warning| self.note(warning));
        let rows = arranged(how, columns, rows)?;
        if self.json {
            return self.document(&rows.iter().map(|(item, _)| item).collect::<Vec<_>>());
        }
        let mut rows: Vec<Vec<String>> = rows.into_iter().map(|(_, row)| row).collect();
        if self.format == Format::Name {
            return self.lines(&rows.iter().map(|row| row[0].as_str()).collect::<Vec<_>>().join("\n"));
        }
        if rows.is_empty() {
            return self.lines(&self.selection.complete(if items.is_empty() {
                nothing
            } else {
                "Nothing matches --filter."
            }));
        }
        let mut header = columns.always.to_vec();
        if self.format == Format::Wide {
            header.extend(columns.wide);
        }
        rows.iter_mut().for_each(|row| row.truncate(header.len()));
        self.lines(&self.table(&header, rows))
    }

    /// Like [`Output::result`], but JSON has one line for each record, so that exports can be appended to each other.
    pub fn records<T: Serialize>(&self, records: &[T], text: impl FnOnce() -> String) -> anyhow::Result<()> {
        match self.format {
            Format::Json => records.iter().try_for_each(|record| self.lines(&serde_json::to_string(record)?)),
            _ => self.result(&records, text),
        }
    }

    /// Prints a document for a program.
    pub fn document<T: Serialize>(&self, document: &T) -> anyhow::Result<()> {
        let Some(amend) = &self.amendment else { return self.print(document) };
        let mut document = serde_json::to_value(document)?;
        amend(&mut document);
        self.print(&document)
    }

    fn print<T: Serialize>(&self, document: &T) -> anyhow::Result<()> {
        match self.format {
            Format::Yaml => write(&serde_yaml_ng::to_string(document)?),
            _ => write(&format!("{}\n", serde_json::to_string_pretty(document)?)),
        }
    }

    fn lines(&self, text: &str) -> anyhow::Result<()> {
        let text = text.trim_end();
        if text.is_empty() { Ok(()) } else { write(&format!("{text}\n")) }
    }

    /// A table in plain columns; on a terminal, states have colours.
    pub fn table(&self, header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
        render(header, rows.into_iter().collect(), self.coloured)
    }

    /// Has what follows take the place of what the terminal shows.
    fn clear(&self) -> anyhow::Result<()> {
        if std::io::stdout().is_terminal() { write("\x1b[H\x1b[2J") } else { Ok(()) }
    }

    /// Goes on only if what is lost is meant to be: a person is asked, a program has to say `--yes`. `loss` finds out
    /// what to say: a sentence without its full stop.
    pub async fn confirm(&self, loss: impl Future<Output = anyhow::Result<String>>) -> anyhow::Result<()> {
        if self.yes {
            return Ok(());
        }
        let loss = loss.await?;
        if self.json || !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
            return Err(Usage(format!("{loss}. Nothing was changed: add --yes to confirm")).into());
        }
        eprint!("{loss}.\nContinue? [y/N] ");
        let mut answer = String::new();
        std::io::Read::take(std::io::stdin().lock(), crate::limits::MAX_ANSWER).read_line(&mut answer)?;
        anyhow::ensure!(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"), "nothing was changed");
        Ok(())
    }

    /// A line for a person that is not the result: a warning, a hint.
    pub fn note(&self, text: &str) {
        eprintln!("{}", self.selection.complete(text));
    }

    /// A transfer whose progress is shown.
    pub fn job(&self, title: String) -> Job {
        Job::new(shown_on(&self.spinner(&title)), title)
    }

    /// Progress of something that has no measure yet. Shown on a terminal only.
    pub fn spinner(&self, text: impl Into<String>) -> ProgressBar {
        let bar = ProgressBar::new_spinner().with_message(text.into());
        bar.enable_steady_tick(Duration::from_millis(100));
        bar
    }
}

/// Milliseconds since 1970 for a person: `2026-12-24 03:00:00 CET`, where that is the time.
pub fn local(ms: u64) -> String {
    let at = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
    at.to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%Y-%m-%d %H:%M:%S %Z").to_string()
}

/// What the API calls a variant of an enumeration.
pub fn word(variant: &impl Serialize) -> String {
    serde_json::to_value(variant).ok().and_then(|value| value.as_str().map(String::from)).unwrap_or_default()
}

/// Turns a spinner into a bar of `total` parts.
pub fn measure(bar: &ProgressBar, total: u64) {
    if bar.length() == Some(total) {
        return;
    }
    if let Ok(style) = ProgressStyle::with_template("{msg} {bar:30} {pos}/{len}, {eta} left") {
        bar.set_style(style);
    }
    bar.set_length(total);
}

/// Shows the progress of an operation on a spinner.
pub fn shown_on(bar: &ProgressBar) -> Progress {
    let bar = bar.clone();
    Progress::new(move |update| match update {
        Update::Status(text) => bar.set_message(text),
        Update::Total(bytes) => measure_bytes(&bar, bytes),
        Update::Position(bytes) => bar.set_position(bytes),
        Update::Advance(bytes) => bar.inc(bytes),
        Update::Warning(text) => bar.suspend(|| eprintln!("levee: warning: {text}")),
        Update::Done => bar.finish_and_clear(),
    })
}

/// Turns a spinner into a bar of `total` bytes.
pub fn measure_bytes(bar: &ProgressBar, total: u64) {
    let template = "{msg} {bar:30} {binary_bytes}/{binary_total_bytes}, {binary_bytes_per_sec}, {eta} left";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_length(total);
}

/// What a document is about, by name.
fn names(document: &Value) -> Vec<String> {
    if let Value::Array(items) = document {
        return items.iter().flat_map(names).collect();
    }
    let text = |field: &str| match &document[field] {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    };
    match (text("volume"), text("name")) {
        (Some(volume), Some(name)) => vec![format!("{volume}@{name}")],
        (volume, name) => name.or(volume).or_else(|| text("id")).into_iter().collect(),
    }
}

fn write(text: &str) -> anyhow::Result<()> {
    let mut stdout = std::io::stdout().lock();
    match stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(()),
        Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => Err(ReaderGone.into()),
        Err(e) => Err(anyhow::Error::new(e).context("cannot write to standard output")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn documents_say_what_they_are_about() {
        let snapshot = json!({"volume": "vm1", "name": "monday", "version": 3});
        assert_eq!(names(&json!([snapshot, {"id": 7}, {"id": 1, "name": "vm2"}])), ["vm1@monday", "7", "vm2"]);
        assert_eq!(names(&json!({"volume": "vm1", "deleted": true})), ["vm1"]);
        assert!(names(&json!({"healthy": true})).is_empty());
    }
}
