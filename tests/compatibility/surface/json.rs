//! The fields of JSON documents, and their types.

use serde_json::Value;
use std::collections::BTreeSet;

/// Each field as `.path`, and unless it is null also as `.path TYPE`. Items of lists are `.path[]`.
pub fn fields(document: &Value) -> BTreeSet<String> {
    let mut fields = BTreeSet::new();
    collect(document, "", &mut fields);
    fields
}

fn collect(value: &Value, path: &str, fields: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) => " boolean",
        Value::Number(number) if number.is_f64() => " number",
        Value::Number(_) => " integer",
        Value::String(_) => " string",
        Value::Array(items) => {
            items.iter().for_each(|item| collect(item, &format!("{path}[]"), fields));
            " array"
        }
        Value::Object(object) => {
            object.iter().for_each(|(name, field)| collect(field, &format!("{path}.{name}"), fields));
            " object"
        }
    };
    let path = if path.is_empty() { "." } else { path };
    fields.extend([path.to_string(), format!("{path}{kind}")]);
}
