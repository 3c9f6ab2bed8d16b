//! Finds the runbook. `runbook.md` is a symbolic link to it, so that it is part of the package.

fn main() -> std::io::Result<()> {
    // On Windows, Git checks a link out as a file that contains its target.
    let text = std::fs::read_to_string("runbook.md")?;
    let is_target = text.starts_with("../");
    let path = if is_target { text.trim() } else { "runbook.md" };
    println!("cargo::rustc-env=RUNBOOK={path}");
    println!("cargo::rerun-if-changed=build.rs");
    Ok(())
}
