//! The console's text is readable in both colour schemes.

use chaos_tests::live::Mesh;
use chaos_tests::live::browser::Browser;
use serde_json::json;

use super::made_up::made_up;
use super::render;

/// Finds text with a contrast below 4.5, the minimum of WCAG 2.2.
const FAINT: &str = r#"
const canvas = document.createElement("canvas").getContext("2d", { willReadFrequently: true });
// Reading a pixel is slow, and most elements have the same colours.
const pixels = new Map();
const pixel = (colours) => {
  const key = colours.join();
  if (!pixels.has(key)) {
    canvas.clearRect(0, 0, 1, 1);
    for (const colour of colours) { canvas.fillStyle = colour; canvas.fillRect(0, 0, 1, 1); }
    pixels.set(key, canvas.getImageData(0, 0, 1, 1).data);
  }
  return pixels.get(key);
};
const luminance = ([red, green, blue]) => {
  const linear = (byte) => {
    const it = byte / 255;
    return it <= 0.04045 ? it / 12.92 : ((it + 0.055) / 1.055) ** 2.4;
  };
  return 0.2126 * linear(red) + 0.7152 * linear(green) + 0.0722 * linear(blue);
};
const faint = [];
let seen = 0;
for (const element of document.body.querySelectorAll("*")) {
  const words = [...element.childNodes].filter((it) => it.nodeType === 3 && it.data.trim());
  if (!words.length || !element.checkVisibility()) continue;
  seen += 1;
  const behind = [];
  for (let it = element; it; it = it.parentElement) {
    behind.unshift(getComputedStyle(it).backgroundColor);
  }
  const style = getComputedStyle(element);
  const colour = element instanceof SVGElement ? style.fill : style.color;
  const back = luminance(pixel(behind));
  const front = luminance(pixel([...behind, colour]));
  const contrast = (Math.max(front, back) + 0.05) / (Math.min(front, back) + 0.05);
  if (contrast < 4.5) faint.push(`${words[0].data.trim()}: ${contrast.toFixed(2)}`);
}
const back = luminance(pixel([getComputedStyle(document.body).backgroundColor]));
return { faint, seen, dark: back < 0.1 };
"#;

#[test]
fn all_text_has_enough_contrast_in_light_and_dark_mode() {
    let mesh = Mesh::start(1);
    for dark in [false, true] {
        let browser = Browser::start(1280, 800, dark);
        browser.open(&format!("http://{}/", mesh.nodes[0].client));
        browser.wait_text("#live", "live, seen from n1");
        for count in [100, 3] {
            let mut data = made_up(count);
            data.at_ms = 4_000_000_000_000;
            render(&browser, &data);
            let found = browser.run(FAINT, &[]);
            assert_eq!(found["dark"], dark);
            assert!(found["seen"].as_u64() > Some(50), "{found}");
            assert_eq!(found["faint"], json!([]), "dark: {dark}");
        }
    }
}
