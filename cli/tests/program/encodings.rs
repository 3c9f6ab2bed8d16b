//! Text files as Windows saves them.

use std::fs;
use std::path::Path;

use crate::support::run;

/// What PowerShell's `>` makes of a text.
fn utf16(text: &str) -> Vec<u8> {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn config_of(path: &Path) -> String {
    let run = run(&[
        "node",
        "--print-config",
        "--config",
        path.to_str().expect("UTF-8"),
    ]);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    run.stdout
}

#[test]
fn all_text_files_of_a_node_may_be_utf_16() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name);
    let text = |name: &str| path(name).to_str().expect("UTF-8").to_string();
    fs::create_dir(path("clients")).expect("a folder");
    for name in ["mesh", "clients/trader"] {
        assert_eq!(run(&["key", &text(name)]).code, Some(0));
    }
    fs::write(path("token"), "a-long-enough-password\n").expect("written");
    let settings = "name = \"a\"\nkey = [\"mesh.key_secret\"]\nclients = \"clients\"\n\
                    http-token = \"token\"\n[[client]]\nname = \"trader\"\npublish = [\"Ä\"]\n";
    fs::write(path("zmesh.toml"), settings).expect("written");
    let expected = config_of(&path("zmesh.toml"));
    let password = run(&["key", "--http-password", &text("mesh.key_secret")]).stdout;

    for name in [
        "mesh.key_secret",
        "clients/trader.key",
        "token",
        "zmesh.toml",
    ] {
        let before = fs::read_to_string(path(name)).expect("UTF-8");
        fs::write(path(name), utf16(&before)).expect("written");
    }
    assert_eq!(config_of(&path("zmesh.toml")), expected);
    let of_utf16 = run(&["key", "--http-password", &text("mesh.key_secret")]).stdout;
    assert_eq!(of_utf16, password);

    // `zmesh node --print-config > all.toml`
    fs::write(path("all.toml"), utf16(&expected)).expect("written");
    assert_eq!(config_of(&path("all.toml")), expected);
}

#[test]
fn a_file_in_another_encoding_is_named_with_the_remedy() {
    let folder = tempfile::tempdir().expect("a folder");
    let key = folder.path().join("mesh.key_secret");
    fs::write(&key, b"# gr\xf6\xdfe\n").expect("written");
    let key = key.to_str().expect("UTF-8");
    let run = run(&["node", "--key", key]);
    assert_eq!(run.code, Some(2));
    let remedy = "this is not UTF-8 text: save the file with encoding UTF-8";
    assert_eq!(run.stderr, format!("error: {key}:1: {remedy}\n"));
}
