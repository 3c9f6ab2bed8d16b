//! Real programs, unchanged, with a sender at one node and a receiver at another.

use std::fs;
use std::process::Command;

use chaos_tests::live::language::unchanged_program;
use chaos_tests::live::running::Program;
use zmq::{PUB, PULL, PUSH, REP, REQ, SUB, SocketType};

use super::{Site, endpoint, free_address};

/// Starts two nodes with one endpoint each. Returns their addresses.
fn two_nodes(sides: [(&str, SocketType); 2], more: &str) -> (Site, [String; 2]) {
    let addresses = [free_address(), free_address()];
    let text = |side: usize| endpoint(sides[side].0, &addresses[side], sides[side].1, more);
    (Site::start(&[&text(0), &text(1)]), addresses)
}

/// Runs a sender and a receiver until 30 items have arrived in a row. Returns the first number.
fn first_of_a_row(names: [&str; 2], sides: [(&str, SocketType); 2], more: &str) -> u64 {
    let (_site, addresses) = two_nodes(sides, more);
    let start = |side: usize| Program::start(unchanged_program(names[side], &addresses[side]));
    let (_sender, receiver) = (start(0), start(1));
    let number = || receiver.read_line().parse::<u64>().unwrap();
    let first = number();
    for expected in first + 1..first + 30 {
        assert_eq!(number(), expected);
    }
    first
}

#[test]
fn imagezmq_sends_images_and_gets_their_replies() {
    let (names, sides) = (
        ["imagezmq-req", "imagezmq-rep"],
        [("bind", REQ), ("connect", REP)],
    );
    assert_eq!(first_of_a_row(names, sides, "service = \"images\""), 0);
}

#[test]
fn imagezmq_publishes_images() {
    let sides = [("connect", PUB), ("bind", SUB)];
    first_of_a_row(
        ["imagezmq-pub", "imagezmq-sub"],
        sides,
        "topic = \"camera\"",
    );
}

#[test]
fn posttroll_publishes_to_subscribers_of_a_subject() {
    let sides = [("connect", PUB), ("bind", SUB)];
    first_of_a_row(["posttroll-pub", "posttroll-sub"], sides, "");
}

#[test]
fn zerorpc_pushes_calls_to_a_puller() {
    let (names, sides) = (
        ["zerorpc-push", "zerorpc-pull"],
        [("bind", PUSH), ("connect", PULL)],
    );
    assert_eq!(first_of_a_row(names, sides, "queue = \"calls\""), 0);
}

/// Starts an ffmpeg that copies raw sound.
fn ffmpeg(before: &str, input: &str, after: &str, output: &str) -> Program {
    let mut command = Command::new("ffmpeg");
    command.args("-nostdin -v error -f s16le -ar 48000".split(' '));
    command.args(before.split(' ')).args(["-i", input]);
    command.args(after.split(' ')).args(["-f", "s16le", output]);
    Program::start(command)
}

/// The sender does not wait for a receiver, so the beginning is lost.
#[test]
fn ffmpeg_gets_a_gapless_part_of_the_stream_of_another_ffmpeg() {
    let (site, addresses) = two_nodes([("connect", PUB), ("bind", SUB)], "topic = \"sound\"");
    let [from, to] = addresses.map(|it| format!("zmq:{it}"));
    let path = |name| site.folder.path().join(name).display().to_string();
    // A minute of sound, in which no part repeats.
    let sent: Vec<u8> = (0..1_440_000u32).flat_map(u32::to_be_bytes).collect();
    fs::write(path("sent"), &sent).unwrap();
    let _sender = ffmpeg("-re", &path("sent"), "-c copy", &from);
    let at_once = "-probesize 32 -analyzeduration 0";
    let mut receiver = ffmpeg(at_once, &to, "-c copy -t 1", &path("got"));
    assert_eq!(receiver.wait_end(), Some(0));
    let got = fs::read(path("got")).unwrap();
    assert!(got.len() >= 96_000, "a second has more than {}", got.len());
    assert!(sent.windows(got.len()).any(|part| part == got));
}
