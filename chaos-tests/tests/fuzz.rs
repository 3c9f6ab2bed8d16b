//! Runs the fuzz targets with the committed corpus, with randomly changed examples, and with random
//! bytes. The corpus contains all inputs that once caused a failure.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use chaos_tests::fuzz::{TARGETS, Target};
use chaos_tests::root;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, TestCaseError, TestRunner};

/// Number of changed examples, and of random inputs, for each target.
const CASES: u32 = 400;

/// Maximum length of a random input.
const LONGEST: usize = 300;

/// A change of an input.
#[derive(Clone, Debug)]
enum Damage {
    Change(Index, u8),
    Insert(Index, Vec<u8>),
    Remove(Index, usize),
    /// Replaces the end with a part of another input.
    Splice(Index, Index),
}

fn damage() -> impl Strategy<Value = Damage> {
    let position = any::<Index>;
    prop_oneof![
        (position(), any::<u8>()).prop_map(|(at, byte)| Damage::Change(at, byte)),
        (position(), prop::collection::vec(any::<u8>(), 1..9))
            .prop_map(|(at, bytes)| Damage::Insert(at, bytes)),
        (position(), 1usize..9).prop_map(|(at, count)| Damage::Remove(at, count)),
        (position(), position()).prop_map(|(at, other)| Damage::Splice(at, other)),
    ]
}

fn damaged(mut bytes: Vec<u8>, damage: &Damage, all: &[Vec<u8>]) -> Vec<u8> {
    let position = |at: &Index, length: usize| at.index(length + 1);
    match damage {
        Damage::Change(at, byte) => {
            let at = position(at, bytes.len());
            bytes.get_mut(at).into_iter().for_each(|old| *old = *byte);
        }
        Damage::Insert(at, more) => {
            let at = position(at, bytes.len());
            bytes.splice(at..at, more.iter().copied());
        }
        Damage::Remove(at, count) => {
            let at = position(at, bytes.len());
            bytes.drain(at..(at + count).min(bytes.len()));
        }
        Damage::Splice(at, other) => {
            bytes.truncate(position(at, bytes.len()));
            bytes.extend_from_slice(&all[other.index(all.len())]);
        }
    }
    bytes
}

/// The committed corpus of a target.
fn corpus(target: &Target) -> Vec<Vec<u8>> {
    let folder = root().join("chaos-tests/fuzz/corpus").join(target.name);
    let files = fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder:?}: {error}"));
    let mut files: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    files.sort();
    files.iter().map(|file| fs::read(file).unwrap()).collect()
}

/// Runs a target. A failure prints the input.
fn holds(target: &Target, bytes: &[u8]) -> Result<(), TestCaseError> {
    let run = catch_unwind(AssertUnwindSafe(|| (target.run)(bytes)));
    run.map_err(|_| TestCaseError::fail(format!("{} fails with {bytes:?}", target.name)))
}

fn check(target: &Target) {
    let mut inputs = (target.examples)();
    inputs.extend(corpus(target));
    for input in &inputs {
        holds(target, input).unwrap();
    }
    let mut runner = TestRunner::new(Config {
        cases: CASES,
        failure_persistence: None,
        ..Config::default()
    });
    let damages = (any::<Index>(), prop::collection::vec(damage(), 1..6));
    let mutated = runner.run(&damages, |(input, damages)| {
        let input = input.get(&inputs).clone();
        let damage = |bytes, damage| damaged(bytes, damage, &inputs);
        holds(target, &damages.iter().fold(input, damage))
    });
    mutated.unwrap();
    let random = prop::collection::vec(any::<u8>(), 0..LONGEST);
    runner.run(&random, |bytes| holds(target, &bytes)).unwrap();
}

#[test]
fn every_target_accepts_the_corpus_and_changed_input() {
    thread::scope(|scope| {
        for target in &TARGETS {
            // A panic prints the name of its thread.
            let thread = thread::Builder::new().name(target.name.into());
            thread.spawn_scoped(scope, || check(target)).unwrap();
        }
    });
}

/// The fuzzer runs all of them, and the corpus contains no other folders.
#[test]
fn every_entry_point_has_a_fuzz_target_and_a_corpus() {
    let folder = root().join("chaos-tests/fuzz");
    let manifest = fs::read_to_string(folder.join("Cargo.toml")).unwrap();
    let mut names: Vec<_> = TARGETS
        .iter()
        .map(|target| target.name.to_string())
        .collect();
    for name in &names {
        let path = format!("fuzz_targets/{name}.rs");
        assert!(
            manifest.contains(&format!("name = \"{name}\"\npath = \"{path}\"")),
            "{name}"
        );
        let code = fs::read_to_string(folder.join(path)).unwrap();
        assert!(code.contains(&format!("fuzz::{name}::run")), "{name}");
    }
    let corpora = fs::read_dir(folder.join("corpus")).unwrap();
    let mut found: Vec<_> = corpora
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    found.sort();
    assert_eq!(names, found);
}
