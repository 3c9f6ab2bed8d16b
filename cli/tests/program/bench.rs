//! The loads of `zmesh bench` that need no mesh, and those that it refuses.

use serde_json::Value;

use crate::support::run;

#[test]
fn a_direct_bench_loses_nothing_and_reports_as_json() {
    let arguments = [
        "bench", "--direct", "--count", "5000", "--topics", "3", "--runs", "2", "--json",
    ];
    let run = run(&arguments);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    let report: Value = serde_json::from_str(&run.stdout).expect("JSON");
    assert_eq!(report["lost"], 0);
    assert_eq!(report["throughput"][0]["path"], "direct");
    assert_eq!(
        report["throughput"][0]["runs"].as_array().map(Vec::len),
        Some(2)
    );
    assert!(report["throughput"][0]["messages_per_second"]["median"].as_f64() > Some(0.0));
    assert!(
        run.stderr.contains("throughput 2/2 direct"),
        "{}",
        run.stderr
    );
}

#[test]
fn a_bench_takes_a_hundred_publishers() {
    let run = run(&[
        "bench",
        "--direct",
        "--count",
        "1001",
        "--publishers",
        "100",
    ]);
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

#[test]
fn a_load_that_cannot_work_is_refused_with_the_remedy() {
    let check = |flags: &str, remedy: &str| {
        let node = crate::support::unused_address();
        let line = format!("bench --node {node} {}", flags.replace("NODE", &node));
        let run = run(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(run.code, Some(2), "{line}: {}", run.stderr);
        assert!(run.stderr.contains(remedy), "{line}: {}", run.stderr);
    };
    check("--to NODE --to NODE", "give --subscribers 2");
    check("queue --to NODE --to NODE", "give --to once");
    check("compare --nodes 4", "--start");
    check("--topic-per-subscriber --topics 2", "cannot be used with");
}

#[cfg(unix)]
#[test]
fn a_bench_says_how_many_open_files_it_needs() {
    let bench = |limit: &str| {
        let load = "--direct --count 100 --publishers 2 --subscribers 100";
        let script = format!("ulimit -n {limit} && exec \"$0\" bench {load}");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &script, env!("CARGO_BIN_EXE_zmesh")]);
        shell.output().expect("sh runs")
    };
    let stderr = String::from_utf8(bench("256").stderr).expect("text");
    let (_, remedy) = stderr.split_once("`ulimit -n ").expect(&stderr);
    let enough = bench(remedy.split_once('`').expect(&stderr).0);
    assert!(enough.status.success(), "{enough:?}");
}

#[test]
fn a_comparison_needs_a_mesh() {
    let run = run(&["bench", "compare", "--direct"]);
    assert_eq!(run.code, Some(2));
    assert!(run.stderr.contains("leave --direct out"), "{}", run.stderr);
}
