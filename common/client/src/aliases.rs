//! JSON fields of release 0.1.0 that were renamed later. The API and `levee --json` have them beside their successors.
//!
//! They are added to a finished document, at a given path. The types themselves cannot have them, because the Raft log
//! stores those types, and a search by name would also find the labels of users.

use levee_proto::api::rfc3339;
use reqwest::header::{ACCEPT, HeaderMap, USER_AGENT};
use serde_json::{Map, Value};

/// A deprecated field.
pub struct Alias {
    /// The objects that have it; see [`for_each_object`].
    pub within: &'static str,
    pub old: &'static str,
    pub new: &'static str,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The same value.
    Renamed,
    /// Milliseconds since 1970 instead of RFC 3339.
    Time,
    /// A time that Levee's own programs read under either name. They reject an object that has both.
    ExclusiveTime,
}

const fn alias(within: &'static str, old: &'static str, new: &'static str, kind: Kind) -> Alias {
    Alias { within, old, new, kind }
}

pub const SNAPSHOT: &[Alias] = &[alias("", "created_ms", "created_at", Kind::ExclusiveTime)];
pub const EVENT: &[Alias] = &[alias("", "at_ms", "time", Kind::ExclusiveTime)];
pub const MEMBERS: &[Alias] = &[alias("", "members", "items", Kind::Renamed)];
pub const REBALANCE: &[Alias] = &[
    alias("", "started_ms", "started_at", Kind::ExclusiveTime),
    alias("", "ended_ms", "ended_at", Kind::ExclusiveTime),
];
// A list is copied after its items have got their aliases.
pub const EVENT_PAGE: &[Alias] =
    &[alias("items/*", "at_ms", "time", Kind::ExclusiveTime), alias("", "events", "items", Kind::Renamed)];
pub const MAINTENANCE: &[Alias] = &[
    alias("items/*", "since_ms", "since", Kind::Time),
    alias("items/*", "until_ms", "until", Kind::Time),
    alias("", "windows", "items", Kind::Renamed),
];

impl Alias {
    /// Adds the field to the objects at `path`, where they have its successor.
    pub fn add(&self, document: &mut Value, path: &str) {
        for_each_object(document, &format!("{path}/{}", self.within), &mut |object| {
            let old = object.get(self.new).and_then(|new| match self.kind {
                Kind::Renamed => Some(new.clone()),
                Kind::Time | Kind::ExclusiveTime => rfc3339::option::deserialize(new).ok().map(Value::from),
            });
            object.extend(old.map(|old| (self.old.to_string(), old)));
        });
    }
}

/// Visits the objects at a path such as `items/*`: names of fields, and `*` for each item of a list.
pub fn for_each_object(value: &mut Value, path: &str, visit: &mut impl FnMut(&mut Map<String, Value>)) {
    let path = path.trim_start_matches('/');
    match (path.split_once('/').unwrap_or((path, "")), value) {
        (("", _), Value::Object(object)) => visit(object),
        (("*", rest), Value::Array(items)) => items.iter_mut().for_each(|item| for_each_object(item, rest, visit)),
        ((name, rest), Value::Object(object)) => {
            if let Some(field) = object.get_mut(name) {
                for_each_object(field, rest, visit);
            }
        }
        _ => {}
    }
}

/// Whether a request looks like those of Levee's own programs. Those of 0.2.0 do not name themselves, but common HTTP
/// clients either send a `User-Agent` or no `Accept: */*`.
pub fn is_own_program(headers: &HeaderMap) -> bool {
    !headers.contains_key(USER_AGENT) && headers.get(ACCEPT).is_some_and(|accepted| accepted == "*/*")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn labels_are_left_alone() {
        let time = "1970-01-01T00:00:01.500Z";
        let mut page = json!({"items": [{"created_at": time, "labels": {"created_at": time}}]});
        SNAPSHOT.iter().for_each(|alias| alias.add(&mut page, "items/*"));
        assert_eq!(page, json!({"items": [{"created_at": time, "created_ms": 1500, "labels": {"created_at": time}}]}));
    }

    #[test]
    fn null_stays_null_and_other_documents_are_unchanged() {
        let mut documents = json!([{"started_at": null}, {"kind": "not-found"}, 7]);
        REBALANCE.iter().for_each(|alias| alias.add(&mut documents, "*"));
        assert_eq!(documents, json!([{"started_at": null, "started_ms": null}, {"kind": "not-found"}, 7]));
    }
}
