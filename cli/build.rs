//! Finds the file from which `src/main.rs` takes the commit for `--version`, and links the C++
//! library statically on Linux.
//!
//! Whenever this script runs, cargo compiles the library and its dependents again. So it names
//! Git's reflog instead of the commit. Then a new commit only recompiles `src/main.rs`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

fn main() {
    watch("build.rs");
    let log = match checked_out() {
        Some(commit) => log_of_repository(&commit),
        None => write_log(&packaged().unwrap_or_default()),
    };
    println!("cargo::rustc-env=COMMIT_LOG={}", log.display());

    if let Some(library) = static_cpp_library() {
        link_statically(&library);
    }
}

/// The compiler's `libstdc++.a`, if it has one and builds for this Linux.
fn static_cpp_library() -> Option<PathBuf> {
    let target = env::var("TARGET").ok()?;
    if !target.ends_with("-linux-gnu") || env::var("HOST").ok()? != target {
        return None;
    }

    println!("cargo::rerun-if-env-changed=CXX");
    let compiler = env::var_os("CXX").unwrap_or_else(|| "c++".into());
    let mut question = Command::new(compiler);
    let output = question.arg("-print-file-name=libstdc++.a").output().ok()?;
    let path = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim());
    (path.is_absolute() && path.exists()).then_some(path)
}

/// libzmq needs the C++ library of the compiler, which can be newer than that of the hosts where
/// the program runs. The linker takes the static library from a folder that has no shared one.
fn link_statically(library: &Path) {
    let folder = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    let content = fs::read(library).expect("the compiler's library can be read");
    fs::write(folder.join("libstdc++.a"), content).expect("OUT_DIR can be written");
    println!("cargo::rustc-link-search=native={}", folder.display());
}

/// The commit of this project's repository. Another repository around the sources does not count.
fn checked_out() -> Option<String> {
    git(&["ls-files", "--full-name", "build.rs"]).filter(|path| path == "cli/build.rs")?;
    git(&["rev-parse", "HEAD"])
}

/// The commit that `cargo package` has noted.
fn packaged() -> Option<String> {
    let json = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let mut strings = json.split('"').skip_while(|it| *it != "sha1");
    strings.nth(2).map(String::from)
}

fn log_of_repository(commit: &str) -> PathBuf {
    git_path("HEAD").inspect(|it| watch(it));
    let is_current = |path: &String| {
        let log = fs::read_to_string(path).unwrap_or_default();
        log.lines().last().and_then(|it| it.split(' ').nth(1)) == Some(commit)
    };
    if let Some(path) = git_path("logs/HEAD").filter(is_current) {
        // Relative to `src`, so that a copy of the whole folder reads its own log.
        return Path::new("..").join(path);
    }
    for path in ["refs", "reftable"].into_iter().filter_map(git_path) {
        watch(&path);
    }
    write_log(commit)
}

/// Writes a reflog with only this commit.
fn write_log(commit: &str) -> PathBuf {
    let folder = env::var_os("OUT_DIR").expect("cargo sets it");
    let path = Path::new(&folder).join("commit");
    fs::write(&path, format!("0 {commit}\n")).expect("OUT_DIR can be written");
    path
}

fn watch(path: &str) {
    println!("cargo::rerun-if-changed={path}");
}

/// The path of one of Git's own files, if it exists.
fn git_path(name: &str) -> Option<String> {
    git(&["rev-parse", "--git-path", name]).filter(|it| Path::new(it).exists())
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().into())
}
