//! Selecting the items of a list by their labels.

use crate::error::Error;
use levee_meta_state::limits::MAX_LABELS;
use levee_proto::api::{ProblemKind, is_valid_name};
use serde::Deserialize;
use std::collections::BTreeMap;
use utoipa::IntoParams;

/// The parameter of a list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Labelled {
    /// Only items with all of these labels: `KEY=VALUE`, or `KEY` for any value, separated by commas. A page may then
    /// have fewer items than `limit` although more follow.
    label: Option<String>,
}

/// Keys, each with the value that it must have, if any.
pub struct Selector<'a>(Vec<(&'a str, Option<&'a str>)>);

impl Labelled {
    pub fn selector(&self) -> Result<Selector<'_>, Error> {
        let terms = self.label.iter().flat_map(|text| text.split(','));
        let terms: Vec<_> =
            terms.map(|term| term.split_once('=').map_or((term, None), |(k, v)| (k, Some(v)))).collect();
        let are_valid = terms.iter().all(|(key, value)| is_valid_name(key) && value.is_none_or(is_valid_name));
        if are_valid && terms.len() <= MAX_LABELS {
            return Ok(Selector(terms));
        }
        let detail = format!("label must be 1 to {MAX_LABELS} terms KEY=VALUE or KEY, separated by commas");
        Err(Error::new(ProblemKind::Invalid, detail))
    }
}

impl Selector<'_> {
    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.0.iter().all(|(key, wanted)| labels.get(*key).is_some_and(|value| wanted.is_none_or(|it| it == value)))
    }
}
