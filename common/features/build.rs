//! Names the dependencies of procedural macros, which cargo would otherwise report as unused.

use {syn as _, syn2 as _};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
