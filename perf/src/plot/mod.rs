//! Charts as SVG, without a library, scripts or a network: they can be kept beside the figures, and opened anywhere.
//!
//! `style.css` has the colours. They follow the reader's light or dark setting.

pub mod bars;
pub mod lines;
mod scale;
pub mod svg;
#[cfg(test)]
pub mod well_formed;

/// Colours of `style.css`. Who comes after the last one is drawn in the last one.
const COLOURS: usize = 9;

/// The class that gives a bar or a line its colour.
fn colour(number: usize) -> String {
    format!("c{}", number.min(COLOURS - 1))
}
