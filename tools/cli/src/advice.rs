//! Makes the commands that messages advise act on the same cluster and project as the command that has printed them.
//!
//! Messages name volumes as their project sees them. Pasted without `--project`, a name may mean another volume.

use crate::cli::Global;
use levee_file::quoted;

/// These do not work on a cluster, or name theirs already.
const UNCHANGED: [&str; 4] = ["levee up", "levee down", "levee login", "levee init"];

/// The options of the command line that select the cluster, the token and the project. Those of the environment hold
/// for a pasted command anyway.
#[derive(Clone, Default)]
pub struct Selection(Vec<(&'static str, String)>);

impl Selection {
    /// Commands about the whole cluster ignore `--project`, and print full names.
    pub fn of(global: &Global, is_in_project: bool) -> Selection {
        let options = [
            ("--cluster", (!global.cluster.is_empty()).then(|| quoted(global.cluster.join(",")))),
            ("--dir", global.dir.as_ref().map(quoted)),
            ("--token-file", global.token_file.as_ref().map(quoted)),
            ("--ca-file", global.ca_file.as_ref().map(quoted)),
            ("--project", global.project.clone().filter(|_| is_in_project)),
        ];
        Selection(options.into_iter().filter_map(|(option, value)| Some((option, value?))).collect())
    }

    /// Appends the options to each command of `levee` that stands in backquotes.
    pub fn complete(&self, text: &str) -> String {
        let complete = |part: &str| {
            let is_advice = part.starts_with("levee ") && part.ends_with('`') && !part.ends_with("--help`");
            if !is_advice || UNCHANGED.iter().any(|command| part.starts_with(command)) {
                return part.to_string();
            }
            let missing = self.0.iter().filter(|(option, _)| !part.contains(option));
            let options: String = missing.map(|(option, value)| format!(" {option} {value}")).collect();
            format!("{}{options}`", part.trim_end_matches('`'))
        };
        let mut parts = text.split_inclusive('`');
        parts.next().map(String::from).into_iter().chain(parts.map(complete)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_get_the_options_that_they_lack() {
        let selection = Selection(vec![("--dir", "'a b'".into()), ("--project", "p".into())]);
        for (text, completed) in [
            ("run `levee volume delete v` or `ls`", "run `levee volume delete v --dir 'a b' --project p` or `ls`"),
            ("`levee token create t --project q`", "`levee token create t --project q --dir 'a b'`"),
            ("levee is `levee up`; see `levee qos --help`", "levee is `levee up`; see `levee qos --help`"),
        ] {
            assert_eq!(selection.complete(text), completed);
        }
    }
}
