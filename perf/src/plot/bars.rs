//! A chart of bars in groups. Each group has a scale of its own: bars are there to be compared within it.

use super::colour;
use super::svg::Svg;
use levee_harness::spread::Spread;

const WIDTH: f64 = 560.0;
/// Where bars begin, and how long the longest of a group is.
const LEFT: f64 = 96.0;
const LONGEST: f64 = 260.0;
/// From one bar to the next, and from a group's last bar to the next group.
const ROW: f64 = 20.0;
const GAP: f64 = 10.0;
const THICKNESS: f64 = 14.0;

pub struct Bar {
    pub name: String,
    pub colour: usize,
    pub value: Spread,
}

pub struct Group {
    pub name: String,
    pub bars: Vec<Bar>,
}

pub struct Bars<'a> {
    pub title: &'a str,
    /// Shows a value with its unit.
    pub show: fn(f64) -> String,
    pub groups: Vec<Group>,
}

impl Bars<'_> {
    pub fn draw(&self) -> Svg {
        let rows: usize = self.groups.iter().map(|group| group.bars.len() + 1).sum();
        let height = 40.0 + rows as f64 * ROW + self.groups.len() as f64 * GAP;
        let mut svg = Svg::new(self.title, WIDTH, height);
        svg.text("title", (16.0, 22.0), self.title);
        let mut y = 40.0;
        for group in &self.groups {
            svg.text("name", (16.0, y + 12.0), &group.name);
            y += ROW;
            let most = group.bars.iter().map(|bar| bar.value.max).fold(0.0, f64::max);
            for bar in &group.bars {
                self.draw_bar(&mut svg, y, bar, most);
                y += ROW;
            }
            y += GAP;
        }
        svg
    }

    fn draw_bar(&self, svg: &mut Svg, y: f64, bar: &Bar, most: f64) {
        let x = |value: f64| LEFT + if most > 0.0 { value / most * LONGEST } else { 0.0 };
        let (value, middle) = (bar.value, y + THICKNESS / 2.0);
        svg.text("end", (LEFT - 8.0, middle + 4.0), &bar.name);
        svg.rectangle(&format!("bar {}", colour(bar.colour)), (LEFT, y), x(value.median) - LEFT, THICKNESS);
        let mut text = (self.show)(value.median);
        if value.min < value.max {
            svg.line("range", (x(value.min), middle), (x(value.max), middle));
            text += &format!(" ({} to {})", (self.show)(value.min), (self.show)(value.max));
        }
        svg.text("name", (x(value.max) + 8.0, middle + 4.0), &text);
    }
}

#[cfg(test)]
mod tests {
    use super::super::well_formed::check;
    use super::*;

    fn draw(groups: Vec<Group>) -> String {
        let text = Bars { title: "t", show: |v| format!("{v} <u>"), groups }.draw().document();
        check(&text);
        assert!(!text.contains("NaN") && !text.contains("inf"), "{text}");
        text
    }

    #[test]
    fn bars_are_as_long_as_their_values() {
        let bar = |name: &str, values: &[f64]| Bar {
            name: name.into(),
            colour: 1,
            value: Spread::of(values.iter().copied()).unwrap(),
        };
        let text = draw(vec![Group { name: "g & h".into(), bars: vec![bar("a", &[2.0, 4.0]), bar("b", &[1.0])] }]);
        assert!(text.contains("width=\"195\"") && text.contains("width=\"65\""), "{text}");
        assert!(text.contains("3 &lt;u&gt; (2 &lt;u&gt; to 4 &lt;u&gt;)"), "{text}");
    }

    #[test]
    fn nothing_makes_a_chart_too() {
        draw(Vec::new());
        let nothing = Bar { name: String::new(), colour: 0, value: Spread::of([0.0]).unwrap() };
        draw(vec![Group { name: String::new(), bars: vec![nothing] }]);
    }
}
