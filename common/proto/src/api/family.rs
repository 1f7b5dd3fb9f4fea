//! Numbered names for many volumes at once.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most clones made by one request, and volumes deleted by one.
pub const MAX_FAMILY: u32 = 65_536;
/// Stands in the name of a family of volumes where each one's number goes.
pub const NUMBER_MARK: &str = "{}";

/// One volume, or volumes whose names differ in a number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Family {
    /// With `count`, `{}` in the name stands for the number; if there is no `{}`, `-` and the number are appended.
    pub name: String,
    /// Absent: one volume of just this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// The first number.
    #[serde(default = "one")]
    pub first: u32,
}

fn one() -> u32 {
    1
}

impl Family {
    /// One volume of this name.
    pub fn single(name: impl Into<String>) -> Family {
        Family { name: name.into(), count: None, first: 1 }
    }

    /// How many volumes it names.
    pub fn len(&self) -> u32 {
        self.count.unwrap_or(1)
    }

    /// Whether it names none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The name of the volume at position `i`, from 0.
    pub fn name_at(&self, i: u32) -> String {
        if self.count.is_none() {
            return self.name.clone();
        }
        let number = u64::from(self.first) + u64::from(i);
        if self.name.contains(NUMBER_MARK) {
            self.name.replacen(NUMBER_MARK, &number.to_string(), 1)
        } else {
            format!("{}-{number}", self.name)
        }
    }

    /// All the names.
    pub fn names(&self) -> impl Iterator<Item = String> + '_ {
        (0..self.len()).map(|i| self.name_at(i))
    }
}
