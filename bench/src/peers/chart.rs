//! Draws Ullage's ratio to MinIO on the recommended layouts as a bar chart. The axis is logarithmic, so that being half as fast and being twice
//! as fast give bars of the same length.

use super::results::Results;

/// The horizontal position of the ratio 1, in pixels.
const PARITY_X: f64 = 320.0;
const PIXELS_PER_DOUBLING: f64 = 80.0;
const ROW_HEIGHT: u32 = 17;
const TOP: u32 = 52;

fn x(ratio: f64) -> f64 {
    (PARITY_X + PIXELS_PER_DOUBLING * ratio.clamp(0.35, 32.0).log2()).round()
}

fn text(x: f64, y: u32, attributes: &str, content: &str) -> String {
    let content = content.replace('&', "&amp;").replace('<', "&lt;");
    format!("<text x='{x}' y='{y}'{attributes}>{content}</text>\n")
}

pub(super) fn svg(results: &Results) -> String {
    let (mut bars, mut y) = (String::new(), TOP);
    let setups = results.rows.chunk_by(|a, b| a.setup == b.setup);
    for rows in setups.filter(|rows| rows[0].setup.is_recommended()) {
        y += ROW_HEIGHT + 6;
        bars += &text(12.0, y, " font-weight='bold'", rows[0].setup.title());
        for row in rows {
            let Some((_, ratio)) = row.fastest_peer() else {
                continue;
            };
            y += ROW_HEIGHT;
            let (left, right) = (x(ratio.min(1.0)), x(ratio.max(1.0)));
            let colour = if ratio < 1.0 { "#d55e00" } else { "#0072b2" };
            bars += &text(24.0, y, "", &row.name);
            bars += &format!(
                "<rect x='{left}' y='{}' width='{}' height='12' fill='{colour}'/>\n",
                y - 10,
                right - left
            );
            bars += &text(right + 6.0, y, "", &format!("{ratio:.2} ×"));
        }
    }
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='800' height='{}' font-family='sans-serif' font-size='12' fill='#222'>\n\
         <rect width='100%' height='100%' fill='#fff'/>\n",
        y + ROW_HEIGHT
    );
    svg += &text(
        12.0,
        22,
        " font-size='15'",
        "Ullage's throughput with default settings, relative to MinIO with the same parity",
    );
    for ratio in [0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0] {
        svg += &format!("<path d='M{} {TOP}V{}' stroke='#ddd'/>\n", x(ratio), y + 6);
        svg += &text(x(ratio), TOP - 5, " text-anchor='middle'", &format!("{ratio} ×"));
    }
    svg + &bars + "</svg>\n"
}
