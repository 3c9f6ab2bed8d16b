//! Draws rates as bars, for the README.

/// The colour of each system, in the order of its figures.
const COLOURS: [&str; 3] = ["#b4b9c0", "#1f6feb", "#6e7781"];

/// Positions and sizes in pixels.
const WIDTH: usize = 760;
const LEFT: usize = 170;
const TOP: usize = 68;
const BAR: usize = 16;
const GROUP: usize = 3 * BAR + 14;
const LONGEST: f64 = 530.0;

/// An SVG file with a group of bars for each load: its name, and thousands of messages a second.
pub(super) fn svg(loads: &[(&str, Vec<f64>)], nats_version: &str) -> String {
    let height = TOP + loads.len() * GROUP;
    let rates = loads.iter().flat_map(|it| &it.1);
    let scale = LONGEST / rates.copied().fold(1.0, f64::max);
    let mut parts = vec![
        format!(
            "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {WIDTH} {height}' \
             width='{WIDTH}' font-family='sans-serif' font-size='13' fill='#1f2328'>"
        ),
        bar((0, 0), (WIDTH, height), "#fff"),
        text((12, 22), "Thousand messages a second, on two cores"),
    ];
    let names = [
        "ZeroMQ sockets, connected directly",
        "zmesh, three nodes",
        &format!("NATS {nats_version}, three servers"),
    ];
    for (at, (name, colour)) in names.iter().zip(COLOURS).enumerate() {
        let x = [12, 280, 460][at];
        parts.extend([bar((x, 37), (12, 12), colour), text((x + 18, 48), name)]);
    }
    for (row, (name, rates)) in loads.iter().enumerate() {
        let top = TOP + row * GROUP;
        parts.push(text((12, top + BAR + 12), name));
        for (at, (rate, colour)) in rates.iter().zip(COLOURS).enumerate() {
            let (y, length) = (top + at * BAR, (rate * scale) as usize);
            parts.push(bar((LEFT, y), (length, BAR - 2), colour));
            parts.push(text((LEFT + length + 6, y + 12), &format!("{rate:.0}")));
        }
    }
    parts.join("\n") + "\n</svg>\n"
}

fn bar((x, y): (usize, usize), (width, height): (usize, usize), colour: &str) -> String {
    format!("<rect x='{x}' y='{y}' width='{width}' height='{height}' fill='{colour}'/>")
}

fn text((x, y): (usize, usize), text: &str) -> String {
    format!("<text x='{x}' y='{y}'>{text}</text>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bars_have_one_scale() {
        let svg = svg(&[("a", vec![200.0, 100.0]), ("b", vec![20.0])], "2.15.1");
        for width in [530, 265, 53] {
            assert!(svg.contains(&format!("width='{width}'")), "{svg}");
        }
    }

    #[test]
    fn the_legend_names_the_version_of_nats() {
        assert!(svg(&[], "2.15.1").contains(">NATS 2.15.1, three servers<"));
    }
}
