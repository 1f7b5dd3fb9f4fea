//! The file of a result. Each run is a line of its own, so that a result can be kept in the tree and be read.

use std::path::Path;

use anyhow::{Context, Result};
use levee_harness::spread::Spread;
use serde::Serialize;
use serde_json::Value;

use super::Record;
use crate::figures;

/// What all rounds gave together. It is there for other programs: whoever reads a record makes it again.
#[derive(Serialize)]
struct Medians<'a> {
    system: &'a str,
    workload: &'a str,
    iops: Option<Spread>,
    p50_us: Option<Spread>,
    p99_us: Option<Spread>,
    p999_us: Option<Spread>,
    cpu_us_per_io: Option<Spread>,
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    record: &'a Record,
    medians: Vec<Medians<'a>>,
}

impl Record {
    pub fn read(path: &Path) -> Result<Record> {
        let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("{} is no result of `levee-bench suite`", path.display()))
    }

    pub fn write(&self, path: &Path) -> Result<()> {
        let document = serde_json::to_value(Document { record: self, medians: self.medians() })?;
        figures::write_text(path, &lines(&document))
    }

    fn medians(&self) -> Vec<Medians<'_>> {
        let pairs = self.workloads.iter().flat_map(|w| self.systems().into_iter().map(|s| (s, w.name.as_str())));
        let medians = |(system, workload)| Medians {
            system,
            workload,
            iops: self.spread(system, workload, |m| m.iops),
            p50_us: self.spread(system, workload, |m| m.p50_us),
            p99_us: self.spread(system, workload, |m| m.p99_us),
            p999_us: self.spread(system, workload, |m| m.p999_us),
            cpu_us_per_io: self.spread(system, workload, |m| m.cpu_us_per_io),
        };
        pairs.map(medians).collect()
    }
}

/// JSON with a line for each field, and for each item of a list among them.
fn lines(document: &Value) -> String {
    let field = |(name, value): (&String, &Value)| match value.as_array() {
        Some(items) if !items.is_empty() => {
            let items: Vec<String> = items.iter().map(|item| format!("    {item}")).collect();
            format!("  \"{name}\": [\n{}\n  ]", items.join(",\n"))
        }
        _ => format!("  \"{name}\": {value}"),
    };
    let fields: Vec<String> = document.as_object().into_iter().flatten().map(field).collect();
    format!("{{\n{}\n}}\n", fields.join(",\n"))
}

#[cfg(test)]
mod tests {
    use super::super::example;
    use super::*;

    #[test]
    fn the_stored_results_can_be_read() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/results")).unwrap();
        for path in files.map(|file| file.unwrap().path()).filter(|path| path.extension() == Some("json".as_ref())) {
            assert!(Record::read(&path).unwrap().ratio("levee", "raw", "randread-qd1").is_some());
        }
    }

    #[test]
    fn what_was_written_is_read_again() {
        let record = example(&[("raw", &[1000.0, 3000.0]), ("levee", &[500.0, 600.0])]);
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/result.json");
        record.write(&path).unwrap();
        assert_eq!(Record::read(&path).unwrap(), record);

        let text = std::fs::read_to_string(&path).unwrap();
        assert_eq!(text.lines().filter(|line| line.contains("\"round\":")).count(), 4, "{text}");
        let document: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(document["medians"][0]["system"], "raw");
        assert_eq!(document["medians"][0]["iops"]["median"], 2000.0);
        std::fs::write(&path, "{\"runs\": []}").unwrap();
        assert!(format!("{:#}", Record::read(&path).unwrap_err()).contains("is no result"));
    }
}
