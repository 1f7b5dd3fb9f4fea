//! How a volume is to be mapped. The flags of `levee map` explain the fields.

use levee_export::device::Backend;
use levee_host::nodes::Place;

pub struct Options {
    pub volume: String,
    pub backend: Option<Backend>,
    pub read_only: bool,
    pub exclusive: bool,
    pub reuse: bool,
    pub restart: bool,
    pub migratable: bool,
    pub place: Place,
}
