//! Lets a daemon check its own configuration file, so that the verdict is the one that it will give at its start.

use super::finding::Finding;
use crate::local::plan::find;
use std::path::Path;
use std::process::Command;

/// The file has the name of its daemon.
pub fn look(file: &Path) -> Vec<Finding> {
    let (what, daemon) = (file.display().to_string(), file.file_stem().unwrap_or_default().to_string_lossy());
    let checked = find(&daemon).and_then(|program| {
        let mut command = Command::new(program);
        command.args((daemon == "levee-stored").then_some("run")).arg("--config").arg(file);
        // The operator's environment is not that of the service.
        Ok(command.arg(format!("--{}", levee_options::CHECK)).env_remove("LEVEE_CLUSTER").output()?)
    });
    let done = match checked {
        Ok(done) => done,
        Err(error) => return vec![Finding::missing(what, format!("{error:#}"), "install the package levee")],
    };
    let said = String::from_utf8_lossy(&done.stderr);
    let warning = format!("{daemon}: warning: ");
    let (warnings, rest): (Vec<_>, Vec<_>) = said.lines().partition(|line| line.starts_with(&warning));
    let refusal: Vec<_> = rest.iter().take_while(|line| !line.is_empty()).map(|line| line.trim()).collect();
    let verdict = match done.status.success() {
        true => Finding::ok(&what, "can be read"),
        false => Finding::missing(&what, refusal.join("; ").trim_start_matches("error: "), "correct the file"),
    };
    [verdict].into_iter().chain(warnings.iter().map(|line| Finding::note(&what, &line[warning.len()..], ""))).collect()
}
