//! A chart of lines, each with a band that the rounds stayed in.

use super::colour;
use super::scale::Scale;
use super::svg::{Place, Svg};
use levee_harness::spread::Spread;

const WIDTH: f64 = 560.0;
const HEIGHT: f64 = 330.0;
/// The area of the lines themselves.
const LEFT: f64 = 64.0;
const RIGHT: f64 = WIDTH - 32.0;
const TOP: f64 = 60.0;
const BOTTOM: f64 = HEIGHT - 46.0;
/// Of a letter in the legend, about.
const LETTER: f64 = 7.0;

pub struct Line {
    pub name: String,
    pub colour: usize,
    /// In order, by their place along the horizontal axis.
    pub points: Vec<(f64, Spread)>,
}

pub struct Lines<'a> {
    pub title: &'a str,
    /// What the horizontal axis is, and the marks on it.
    pub along: &'a str,
    pub marks: &'a [(f64, String)],
    /// Shows a value with its unit.
    pub show: fn(f64) -> String,
    pub lines: Vec<Line>,
}

/// Turns values into places.
struct Area {
    start: f64,
    end: f64,
    scale: Scale,
}

impl Area {
    fn around(lines: &[Line]) -> Area {
        let points = || lines.iter().flat_map(|line| &line.points);
        let start = points().map(|(x, _)| *x).fold(f64::MAX, f64::min);
        let end = points().map(|(x, _)| *x).fold(f64::MIN, f64::max);
        let scale = Scale::around(points().flat_map(|(_, y)| [y.min, y.max]));
        // A single point lies in the middle.
        let (start, end) = if start < end { (start, end) } else { (end - 1.0, start + 1.0) };
        Area { start, end, scale }
    }

    fn x(&self, value: f64) -> f64 {
        LEFT + (value - self.start) / (self.end - self.start) * (RIGHT - LEFT)
    }

    fn y(&self, value: f64) -> f64 {
        BOTTOM - self.scale.part(value) * (BOTTOM - TOP)
    }
}

impl Lines<'_> {
    pub fn draw(&self) -> Svg {
        let mut svg = Svg::new(self.title, WIDTH, HEIGHT);
        svg.text("title", (16.0, 22.0), self.title);
        if self.lines.iter().all(|line| line.points.is_empty()) {
            svg.text("middle", (WIDTH / 2.0, HEIGHT / 2.0), "nothing was measured");
            return svg;
        }
        let area = Area::around(&self.lines);
        self.draw_axes(&mut svg, &area);
        let mut legend = 16.0;
        for line in &self.lines {
            let class = colour(line.colour);
            svg.line(&format!("line {class}"), (legend, 40.0), (legend + 16.0, 40.0));
            svg.text("name", (legend + 22.0, 44.0), &line.name);
            legend += 40.0 + LETTER * line.name.chars().count() as f64;
            self.draw_line(&mut svg, &area, line, &class);
        }
        svg
    }

    fn draw_axes(&self, svg: &mut Svg, area: &Area) {
        for value in area.scale.marks() {
            let y = area.y(value);
            svg.line("rule", (LEFT, y), (RIGHT, y));
            svg.text("end", (LEFT - 8.0, y + 4.0), &(self.show)(value));
        }
        for (at, name) in self.marks.iter().filter(|(at, _)| (area.start..=area.end).contains(at)) {
            let x = area.x(*at);
            svg.line("rule", (x, TOP), (x, BOTTOM));
            svg.text("middle", (x, BOTTOM + 18.0), name);
        }
        svg.text("middle", ((LEFT + RIGHT) / 2.0, HEIGHT - 8.0), self.along);
    }

    fn draw_line(&self, svg: &mut Svg, area: &Area, line: &Line, class: &str) {
        let places = |of: fn(&Spread) -> f64| line.points.iter().map(move |(x, y)| (area.x(*x), area.y(of(y))));
        let band: Vec<Place> = places(|y| y.min).chain(places(|y| y.max).rev()).collect();
        svg.polygon(&format!("band {class}"), &band);
        let middle: Vec<Place> = places(|y| y.median).collect();
        svg.polyline(&format!("line {class}"), &middle);
        for (place, (x, y)) in middle.iter().zip(&line.points) {
            let mark = self.marks.iter().find(|(at, _)| at == x);
            if let Some((_, mark)) = mark {
                svg.dot(&format!("dot {class}"), *place, &format!("{}, {mark}: {}", line.name, (self.show)(y.median)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::well_formed::check;
    use super::*;

    fn draw(points: Vec<(f64, Spread)>) -> String {
        let lines = vec![Line { name: "a<b".into(), colour: 99, points }];
        let marks = [(1.0, "one & only".to_string())];
        let text = Lines { title: "t", along: "x", marks: &marks, show: |v| v.to_string(), lines }.draw().document();
        check(&text);
        assert!(!text.contains("NaN") && !text.contains("inf"), "{text}");
        text
    }

    #[test]
    fn lines_are_drawn_with_their_names() {
        let spread = |value| Spread::of([value, value * 2.0]).unwrap();
        let text = draw(vec![(1.0, spread(5.0)), (2.0, spread(50.0))]);
        assert!(text.contains("a&lt;b, one &amp; only: 7.5"), "{text}");
        assert!(text.contains("class=\"line c8\""), "{text}");
    }

    #[test]
    fn little_data_makes_a_chart_too() {
        assert!(draw(Vec::new()).contains("nothing was measured"));
        draw(vec![(1.0, Spread::of([0.0]).unwrap())]);
        draw(vec![(1.0, Spread::of([3.0]).unwrap())]);
    }
}
