//! Writes Prometheus' text format, version 0.0.4.
//!
//! The daemons compute their metrics for each request, so they need no registry.

use std::fmt::{Display, Write};

/// The labels of a sample: `labels!(node = name, state = "up")`. `labels!(first; kind = "read")` extends `first`.
#[macro_export]
macro_rules! labels {
    ($($name:ident = $value:expr),*) => {
        $crate::metrics::Labels::default()$(.with(stringify!($name), &$value))*
    };
    ($first:expr; $($name:ident = $value:expr),+) => {
        $crate::metrics::Labels::clone(&$first)$(.with(stringify!($name), &$value))+
    };
}

/// See [`labels!`](crate::labels).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Labels(String);

impl Labels {
    pub fn with(mut self, name: &str, value: &dyn Display) -> Labels {
        let comma = if self.0.is_empty() { "" } else { "," };
        let value = value.to_string().replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        let _ = write!(self.0, "{comma}{name}=\"{value}\"");
        self
    }
}

/// The body of a response.
#[derive(Default)]
pub struct Text(pub String);

impl Text {
    /// A metric of the type `kind`, with a sample for each set of labels.
    pub fn family<V: Display>(&mut self, name: &str, kind: &str, samples: impl IntoIterator<Item = (Labels, V)>) {
        let _ = writeln!(self.0, "# TYPE {name} {kind}");
        for (labels, value) in samples {
            self.sample(name, &labels, value);
        }
    }

    pub fn gauge<V: Display>(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = (Labels, V)>) {
        self.help(name, help).family(name, "gauge", samples);
    }

    pub fn counter<V: Display>(&mut self, name: &str, help: &str, samples: impl IntoIterator<Item = (Labels, V)>) {
        self.help(name, help).family(name, "counter", samples);
    }

    /// `buckets` has the upper bounds with the cumulative counts; the last bound is `+Inf`.
    pub fn histogram(&mut self, name: &str, buckets: &[(String, u64)], sum: f64) {
        self.family::<u64>(name, "histogram", []);
        for (bound, count) in buckets {
            self.sample(&format!("{name}_bucket"), &labels!(le = bound), count);
        }
        self.sample(&format!("{name}_sum"), &labels!(), sum);
        self.sample(&format!("{name}_count"), &labels!(), buckets.last().map_or(0, |(_, count)| *count));
    }

    fn help(&mut self, name: &str, help: &str) -> &mut Text {
        let _ = writeln!(self.0, "# HELP {name} {help}");
        self
    }

    fn sample(&mut self, name: &str, Labels(labels): &Labels, value: impl Display) {
        let _ = match labels.is_empty() {
            true => writeln!(self.0, "{name} {value}"),
            false => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_follow_their_type_and_have_escaped_labels() {
        let mut text = Text::default();
        text.gauge("a", "Help.", [(labels!(labels!(disk = "/a \"b\"\\\n"); shard = 1), 0.5)]);
        text.family("b_total", "counter", [(labels!(), 7)]);
        text.histogram("c", &[("0.5".into(), 1), ("+Inf".into(), 3)], 2.5);
        let expected = r#"# HELP a Help.
# TYPE a gauge
a{disk="/a \"b\"\\\n",shard="1"} 0.5
# TYPE b_total counter
b_total 7
# TYPE c histogram
c_bucket{le="0.5"} 1
c_bucket{le="+Inf"} 3
c_sum 2.5
c_count 3
"#;
        assert_eq!(text.0, expected);
    }
}
