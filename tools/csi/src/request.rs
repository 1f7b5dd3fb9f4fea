//! The fields that many requests have. Ids become parts of URLs and file names, so none is used unchecked.

use crate::limits::{MAX_PLAIN_NAME, MAX_REQUEST_NAME};
use crate::v1::CapacityRange;
use levee_proto::api::{SnapshotName, is_valid_full_name, is_valid_name, shown_name};
use levee_proto::units::{BLOCK_SIZE, MAX_VOLUME_SIZE};
use sha2::{Digest, Sha256};
use std::path::Path;
use tonic::{Result, Status};

const DIGEST_PREFIX: &str = "csi-";
const TOKEN_PREFIX: &str = "after/";

pub fn missing(field: &str) -> Status {
    Status::invalid_argument(format!("the request needs the field {field}"))
}

pub fn unknown(what: &str, id: &str) -> Status {
    Status::not_found(format!("there is no {what} {:?}", shown_name(id)))
}

pub fn required<'a>(field: &str, value: &'a str) -> Result<&'a str> {
    if value.is_empty() { Err(missing(field)) } else { Ok(value) }
}

/// The id of a volume is its name.
pub fn volume_id(id: &str) -> Result<&str> {
    if is_valid_full_name(required("volume_id", id)?) { Ok(id) } else { Err(unknown("volume", id)) }
}

pub fn snapshot_id(id: &str) -> Result<SnapshotName> {
    SnapshotName::parse(required("snapshot_id", id)?).ok_or_else(|| unknown("snapshot", id))
}

pub fn path<'a>(field: &str, value: &'a str) -> Result<&'a Path> {
    let path = Path::new(required(field, value)?);
    if path.is_relative() || path.file_name().is_none() || value.contains('\0') {
        return Err(Status::invalid_argument(format!("{field} must be an absolute path below the root")));
    }
    Ok(path)
}

/// What Levee calls the volume, snapshot or group that a request names.
pub fn name(suggested: &str) -> Result<String> {
    let is_banned = |c: char| c.is_control() && !"\t\n\r".contains(c);
    if required("name", suggested)?.len() > MAX_REQUEST_NAME || suggested.contains(is_banned) {
        let rule = format!("a name must have at most {MAX_REQUEST_NAME} bytes, and no control characters");
        return Err(Status::invalid_argument(rule));
    }
    Ok(if suggested.starts_with(DIGEST_PREFIX) { digest(suggested) } else { plain_or_digest(suggested) })
}

/// A name that is valid both in Levee and as the value of a label in Kubernetes.
pub(crate) fn plain_or_digest(text: &str) -> String {
    let is_plain = text.len() <= MAX_PLAIN_NAME && is_valid_name(text) && text.ends_with(char::is_alphanumeric);
    if is_plain { text.into() } else { digest(text) }
}

pub fn digest(text: &str) -> String {
    format!("{DIGEST_PREFIX}{}", hex::encode(&Sha256::digest(text)[..20]))
}

/// The sizes that a request accepts.
pub struct Sizes {
    required: u64,
    limit: u64,
}

impl Sizes {
    pub fn of(range: Option<CapacityRange>) -> Result<Sizes> {
        let range = range.unwrap_or_default();
        let (Ok(required), Ok(limit)) = (range.required_bytes.try_into(), range.limit_bytes.try_into()) else {
            return Err(Status::invalid_argument("capacity_range must not be negative"));
        };
        Ok(Sizes { required, limit: if limit == 0 { MAX_VOLUME_SIZE } else { MAX_VOLUME_SIZE.min(limit) } })
    }

    pub fn contains(&self, size: u64) -> bool {
        (self.required..=self.limit).contains(&size)
    }

    pub fn exceed(&self, size: u64) -> bool {
        self.required > size
    }

    /// A size in whole blocks, not below `least`. The `default` applies if no size is required.
    pub fn choose(&self, least: u64, default: u64) -> Result<u64> {
        let (block, limit) = (BLOCK_SIZE as u64, self.limit);
        let wanted = if self.required == 0 { default.min(limit - limit % block) } else { self.required };
        match wanted.max(least).max(block).next_multiple_of(block) {
            size if size <= limit => Ok(size),
            size => Err(Status::out_of_range(format!("the volume needs {size} bytes, but the limit is {limit}"))),
        }
    }
}

/// Cuts a list down to one page, and returns the token of the next. A token stays valid when its item is deleted.
pub fn paginate<T>(items: &mut Vec<T>, id: fn(&T) -> &str, max_entries: i32, token: &str) -> Result<String> {
    let most =
        usize::try_from(max_entries).map_err(|_| Status::invalid_argument("max_entries must not be negative"))?;
    if !token.is_empty() {
        let invalid = || Status::aborted("starting_token is not valid: start again without it");
        let after = token.strip_prefix(TOKEN_PREFIX).ok_or_else(invalid)?;
        items.retain(|item| id(item) > after);
    }
    items.sort_by(|a, b| id(a).cmp(id(b)));
    if most == 0 || items.len() <= most {
        return Ok(String::new());
    }
    items.truncate(most);
    Ok(format!("{TOKEN_PREFIX}{}", id(&items[most - 1])))
}
