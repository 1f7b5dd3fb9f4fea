//! Charts as SVG documents. They need no scripts or network, and can also be part of a page.

use anyhow::Result;
use levee_harness::spread::Spread;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const WIDTH: u32 = 560;
const LINES_HEIGHT: u32 = 330;
/// Heights of the title and of a row of bars, in pixels.
const TITLE: u32 = 36;
const ROW: u32 = 20;
/// With more marks than this on a logarithmic axis, only powers of ten have one.
const MAX_MARKS: usize = 8;

const INK: RGBColor = RGBColor(0x1c, 0x20, 0x24);
const RULE: RGBColor = RGBColor(0xd9, 0xdd, 0xe1);
const COLOURS: [u32; 9] = [0x8a6d00, 0xc2410c, 0x0f766e, 0x1d4ed8, 0x7e22ce, 0xbe123c, 0x4d7c0f, 0x475569, 0xa21caf];

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

/// Higher numbers share the last colour.
fn colour(number: usize) -> RGBColor {
    let [_, red, green, blue] = COLOURS[number.min(COLOURS.len() - 1)].to_be_bytes();
    RGBColor(red, green, blue)
}

fn font(anchor: HPos) -> TextStyle<'static> {
    ("sans-serif", 15).into_font().color(&INK).pos(Pos::new(anchor, VPos::Center))
}

/// `draw` fills the area below the title.
fn document(title: &str, height: u32, draw: impl FnOnce(&Area<'_>) -> Result<()>) -> Result<String> {
    let mut svg = String::new();
    {
        let root = SVGBackend::with_string(&mut svg, (WIDTH, height)).into_drawing_area();
        root.fill(&WHITE)?;
        root.draw_text(title, &("sans-serif", 17, FontStyle::Bold).into_font().color(&INK), (16, 12))?;
        draw(&root.margin(TITLE, 0, 0, 0))?;
        root.present()?;
    }
    Ok(svg)
}

pub struct Bar {
    pub name: String,
    pub colour: usize,
    pub value: Spread,
}

pub struct Group {
    pub name: String,
    pub bars: Vec<Bar>,
}

/// Bars in groups. Each group has its own scale.
pub struct Bars<'a> {
    pub title: &'a str,
    /// Shows a value with its unit.
    pub show: fn(f64) -> String,
    pub groups: Vec<Group>,
}

impl Bars<'_> {
    pub fn draw(&self) -> Result<String> {
        let height = |group: &Group| (group.bars.len() as u32 + 1) * ROW + ROW / 2;
        document(self.title, TITLE + self.groups.iter().map(height).sum::<u32>(), |area| {
            let mut rest = area.clone();
            for group in &self.groups {
                let (own, below) = rest.split_vertically(height(group));
                self.draw_group(&own, group)?;
                rest = below;
            }
            Ok(())
        })
    }

    fn draw_group(&self, area: &Area<'_>, group: &Group) -> Result<()> {
        area.draw_text(&group.name, &font(HPos::Left), (16, 8))?;
        let most = group.bars.iter().map(|bar| bar.value.max).fold(f64::MIN_POSITIVE, f64::max);
        // The margins hold the names and the values.
        let area = area.margin(ROW, ROW / 2, 96, 204);
        let chart = ChartBuilder::on(&area).build_cartesian_2d(0.0..most, group.bars.len() as f64..0.0)?;
        let plot = chart.plotting_area();
        for (row, bar) in group.bars.iter().enumerate() {
            let (Spread { median, min, max, .. }, y) = (bar.value, row as f64 + 0.5);
            plot.draw(&Rectangle::new([(0.0, y - 0.35), (median, y + 0.35)], colour(bar.colour).filled()))?;
            let mut value = (self.show)(median);
            if min < max {
                plot.draw(&PathElement::new([(min, y), (max, y)], INK))?;
                value += &format!(" ({} to {})", (self.show)(min), (self.show)(max));
            }
            plot.draw(&(EmptyElement::at((0.0, y)) + Text::new(bar.name.clone(), (-8, 0), font(HPos::Right))))?;
            plot.draw(&(EmptyElement::at((max, y)) + Text::new(value, (8, 0), font(HPos::Left))))?;
        }
        Ok(())
    }
}

pub struct Line {
    pub name: String,
    pub colour: usize,
    /// In order, by their place along the horizontal axis.
    pub points: Vec<(f64, Spread)>,
}

/// Lines over a logarithmic axis, each with a band from its lowest to its highest round.
pub struct Lines<'a> {
    pub title: &'a str,
    /// What the horizontal axis is, and the marks on it.
    pub along: &'a str,
    pub marks: &'a [(f64, String)],
    /// Shows a value with its unit.
    pub show: fn(f64) -> String,
    pub lines: Vec<Line>,
}

impl Lines<'_> {
    pub fn draw(&self) -> Result<String> {
        document(self.title, LINES_HEIGHT, |area| match self.points().next() {
            Some(_) => self.draw_lines(area),
            None => Ok(area.draw_text("nothing was measured", &font(HPos::Center), (WIDTH as i32 / 2, 130))?),
        })
    }

    fn points(&self) -> impl Iterator<Item = &(f64, Spread)> {
        self.lines.iter().flat_map(|line| &line.points)
    }

    fn draw_lines(&self, area: &Area<'_>) -> Result<()> {
        let (start, end) = bounds(self.points().map(|(x, _)| *x));
        // A single point lies in the middle.
        let along = if start < end { start..end } else { start - 1.0..end + 1.0 };
        let mut steps = steps_around(self.points().flat_map(|(_, y)| [y.min, y.max]));
        let (low, high) = bounds(steps.iter().copied());
        if steps.len() > MAX_MARKS {
            steps.retain(|step| (step.log10() - step.log10().round()).abs() < 0.1);
        }
        let mut chart = ChartBuilder::on(area)
            .margin_right(32)
            .margin_top(6)
            .x_label_area_size(46)
            .y_label_area_size(64)
            .build_cartesian_2d(along.clone(), (low..high).log_scale().with_key_points(steps))?;
        let show = |y: &f64| (self.show)(*y);
        let mut mesh = chart.configure_mesh();
        mesh.x_labels(0).x_desc(self.along).y_label_formatter(&show).label_style(("sans-serif", 15));
        mesh.bold_line_style(RULE).axis_style(RULE).draw()?;
        for (x, name) in self.marks.iter().filter(|(x, _)| (along.start..=along.end).contains(x)) {
            let plot = chart.plotting_area();
            plot.draw(&PathElement::new([(*x, low), (*x, high)], RULE))?;
            plot.draw(&(EmptyElement::at((*x, low)) + Text::new(name.clone(), (0, 14), font(HPos::Center))))?;
        }
        for line in &self.lines {
            let style = colour(line.colour).stroke_width(2);
            let places = |of: fn(&Spread) -> f64| line.points.iter().map(move |(x, y)| (*x, of(y).clamp(low, high)));
            let band: Vec<_> = places(|y| y.min).chain(places(|y| y.max).rev()).collect();
            chart.draw_series([Polygon::new(band, style.color.mix(0.15))])?;
            let marked = places(|y| y.median).filter(|(x, _)| self.marks.iter().any(|(mark, _)| mark == x));
            chart.draw_series(marked.map(|place| Circle::new(place, 3, style.filled())))?;
            let series = chart.draw_series(LineSeries::new(places(|y| y.median), style))?;
            series.label(&line.name).legend(move |(x, y)| PathElement::new([(x, y), (x + 16, y)], style));
        }
        let mut legend = chart.configure_series_labels();
        legend.position(SeriesLabelPosition::UpperLeft).label_font(("sans-serif", 15));
        Ok(legend.background_style(WHITE.mix(0.7)).draw()?)
    }
}

fn bounds(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::MAX, f64::MIN), |(low, high), value| (low.min(value), high.max(value)))
}

/// The shortest run of …, 1, 2, 5, 10, … that includes the positive values. It has at least two steps.
fn steps_around(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let all: Vec<f64> = (-3..12).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10f64.powi(power))).collect();
    let (low, high) = bounds(values.filter(|value| *value > 0.0));
    let (low, high) = if low <= high { (low, high) } else { (1.0, 10.0) };
    let first = all.partition_point(|step| *step <= low).clamp(1, all.len() - 1) - 1;
    let last = all.partition_point(|step| *step < high).clamp(first + 1, all.len() - 1);
    all[first..=last].to_vec()
}

/// Panics unless the document is well-formed XML, and all its numbers are finite.
#[cfg(test)]
#[track_caller]
pub fn check(document: &str) {
    use quick_xml::events::Event;
    let (mut reader, mut depth) = (quick_xml::Reader::from_str(document), 0);
    loop {
        match reader.read_event().unwrap() {
            Event::Start(tag) | Event::Empty(tag) if tag.attributes().any(|it| it.is_err()) => panic!("{tag:?}"),
            Event::Start(_) => depth += 1,
            Event::End(_) => depth -= 1,
            Event::Eof => break,
            _ => {}
        }
    }
    assert!(depth == 0 && !document.contains("NaN") && !document.contains("inf"), "{document}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread(values: &[f64]) -> Spread {
        Spread::of(values.iter().copied()).unwrap()
    }

    fn bars(rounds: &[&[f64]]) -> String {
        let bars = rounds.iter().map(|values| Bar { name: "a".into(), colour: 1, value: spread(values) }).collect();
        let groups = vec![Group { name: "g & h".into(), bars }];
        let text = Bars { title: "t", show: |v| format!("{v:.0} <u>"), groups }.draw().unwrap();
        check(&text);
        text
    }

    fn line(points: Vec<(f64, Spread)>) -> String {
        let lines = vec![Line { name: "a<b".into(), colour: 99, points }];
        let marks = [(1.0, "one & only".to_string())];
        let text = Lines { title: "t", along: "x", marks: &marks, show: |v| v.to_string(), lines }.draw().unwrap();
        check(&text);
        text
    }

    #[test]
    fn bars_are_as_long_as_their_values() {
        let text = bars(&[&[2.0, 4.0], &[1.0]]);
        assert!(text.contains("width=\"194\"") && text.contains("width=\"64\""), "{text}");
        assert!(text.contains("3 &lt;u&gt; (2 &lt;u&gt; to 4 &lt;u&gt;)"), "{text}");
    }

    #[test]
    fn lines_are_drawn_with_their_names() {
        let text = line(vec![(1.0, spread(&[5.0, 10.0])), (2.0, spread(&[50.0, 100.0]))]);
        assert!(text.contains("a&lt;b") && text.contains("one &amp; only"), "{text}");
    }

    #[test]
    fn any_data_makes_a_chart() {
        check(&Bars { title: "", show: |v| v.to_string(), groups: Vec::new() }.draw().unwrap());
        bars(&[]);
        assert!(line(Vec::new()).contains("nothing was measured"));
        for value in [0.0, 3.0, -3.0, 1e-300, 1e300, -1e300] {
            bars(&[&[value]]);
            line(vec![(1.0, spread(&[value]))]);
            line(vec![(value, spread(&[1.0]))]);
        }
    }

    #[test]
    fn an_axis_has_room_for_all_values() {
        assert_eq!(steps_around([130.0, 3.0, f64::NAN, 0.0].into_iter()), [2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0]);
        assert_eq!(steps_around([10.0].into_iter()), [10.0, 20.0]);
    }
}
