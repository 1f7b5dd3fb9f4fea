//! The result of one check.

use serde::Serialize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    /// Not yet as it will be, and no obstacle.
    Note,
    Missing,
}

/// One thing that was looked at.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub what: String,
    pub verdict: Verdict,
    pub detail: String,
    /// What the operator should do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_do: Option<String>,
}

impl Finding {
    pub fn ok(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Finding { what: what.into(), verdict: Verdict::Ok, detail: detail.into(), to_do: None }
    }

    pub fn note(what: impl Into<String>, detail: impl Into<String>, to_do: &str) -> Self {
        let to_do = Some(to_do.to_string()).filter(|text| !text.is_empty());
        Finding { what: what.into(), verdict: Verdict::Note, detail: detail.into(), to_do }
    }

    pub fn missing(what: impl Into<String>, detail: impl Into<String>, to_do: impl Into<String>) -> Self {
        Finding { what: what.into(), verdict: Verdict::Missing, detail: detail.into(), to_do: Some(to_do.into()) }
    }
}
