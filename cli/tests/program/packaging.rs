//! What packages need from the program: its version, completions, pages and libraries.

use crate::support::run;

/// The scripts that build packages rely on this.
#[test]
fn the_version_is_the_second_word() {
    let printed = run(&["--version"]).stdout;
    let words: Vec<&str> = printed.split_whitespace().collect();
    assert_eq!(words[..2], ["zmesh", env!("CARGO_PKG_VERSION")]);
}

#[test]
fn completions_are_printed_for_every_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let run = run(&["completions", shell]);
        assert_eq!(run.code, Some(0));
        assert!(run.stdout.contains("queue-policy"), "{shell}");
    }
}

#[test]
fn every_command_has_a_manual_page() {
    let folder = tempfile::tempdir().expect("room for pages");
    let path = folder.path().to_str().expect("a path in UTF-8");
    assert_eq!(run(&["man", path]).code, Some(0));
    let page = |name: &str| std::fs::read_to_string(folder.path().join(name)).expect(name);
    let listed = page("zmesh.1");
    let listed = listed.lines().filter_map(|line| line.strip_suffix("(1)"));
    let commands: Vec<String> = listed.map(|name| name.replace('\\', "")).collect();
    assert!(commands.contains(&"zmesh-node".to_string()), "{commands:?}");
    for command in commands {
        assert!(page(&format!("{command}.1")).contains(".SH SYNOPSIS"));
    }
    let example = "\n  zmesh node \\-\\-print\\-config > zmesh.toml ";
    assert!(page("zmesh-node.1").contains(example), "its line is whole");
}

/// The compiler's C++ library can be newer than that of the system where a package is installed.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
fn the_program_needs_no_cpp_library() {
    let mut ldd = std::process::Command::new("ldd");
    let output = ldd.arg(env!("CARGO_BIN_EXE_zmesh")).output();
    let libraries = String::from_utf8(output.expect("ldd runs").stdout).expect("text");
    assert!(libraries.contains("libc.so"), "{libraries}");
    assert!(!libraries.contains("libstdc++"), "{libraries}");
}
