//! A program in a terminal, with a virtual keyboard and screen.

use super::wait;
use rustix::fs::OFlags;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Termios, Winsize, tcgetattr, tcsetwinsize};
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Child, Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::thread;

/// A running program and its terminal. The program is killed when this is dropped.
pub struct Terminal {
    child: Child,
    keyboard: File,
    /// Stays open, so that the terminal exists longer than the program.
    line: OwnedFd,
    before: Termios,
    rows: usize,
    drawn: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    /// Starts a program in a terminal of this size.
    ///
    /// # Panics
    /// If there is no terminal, or the program cannot be started.
    pub fn start(command: &mut Command, columns: u16, rows: u16) -> Self {
        let (ours, line) = pair(columns, rows).expect("the system has terminals");
        let side = || line.try_clone().expect("a file descriptor is free");
        command.stdin(side()).stdout(side()).stderr(side());
        command.env("TERM", "xterm-256color");
        let before = tcgetattr(&line).expect("it is a terminal");
        let child = command.spawn().expect("the program can be started");
        let keyboard = File::from(ours);
        let drawn: Arc<Mutex<Vec<u8>>> = Arc::default();
        let mut screen = keyboard.try_clone().expect("a file descriptor is free");
        let into = Arc::clone(&drawn);
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = screen.read(&mut buffer) {
                let mut into = into.lock().expect("no reader panics");
                into.extend(&buffer[..count]);
            }
        });
        Self {
            child,
            keyboard,
            line,
            before,
            rows: rows.into(),
            drawn,
        }
    }

    /// Presses keys.
    ///
    /// # Panics
    /// If the terminal is closed.
    pub fn press(&mut self, keys: &str) {
        let pressed = self.keyboard.write_all(keys.as_bytes());
        pressed.expect("the terminal is open");
    }

    /// The complete output, including control sequences.
    ///
    /// # Panics
    /// Never, because the reading thread does not panic.
    pub fn drawn(&self) -> String {
        let drawn = self.drawn.lock().expect("no reader panics");
        String::from_utf8_lossy(&drawn).into_owned()
    }

    /// The current content of the screen.
    pub fn screen(&self) -> String {
        shown(&self.drawn(), self.rows)
    }

    /// Waits until the screen contains this text.
    pub fn wait_shown(&self, text: &str) {
        let shown = wait::comes_true(|| self.screen().contains(text));
        assert!(shown, "no {text} on the screen:\n{}", self.screen());
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until the program has ended.
    pub fn wait_end(&mut self) -> ExitStatus {
        wait::until("the program to end", || {
            self.child
                .try_wait()
                .expect("the child process can be awaited")
        })
    }

    /// Whether the terminal has its original state: it echoes, reads lines, and shows the normal
    /// screen with a cursor.
    pub fn is_as_before(&self) -> bool {
        let after = tcgetattr(&self.line).expect("it is a terminal");
        let drawn = self.drawn();
        let last = |one: &str, other: &str| drawn.rfind(one) > drawn.rfind(other);
        after.local_modes == self.before.local_modes
            && after.input_modes == self.before.input_modes
            && after.output_modes == self.before.output_modes
            && last("\u{1b}[?1049l", "\u{1b}[?1049h")
            && last("\u{1b}[?25h", "\u{1b}[?25l")
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Opens a terminal. Returns the end of the test and the end of the program.
fn pair(columns: u16, rows: u16) -> std::io::Result<(OwnedFd, OwnedFd)> {
    let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC)?;
    grantpt(&ours)?;
    unlockpt(&ours)?;
    let name = ptsname(&ours, Vec::new())?;
    let path = String::from_utf8_lossy(name.as_bytes()).into_owned();
    let mut options = File::options();
    // It must not become the terminal of this process, which would get a signal when it is closed.
    let flags = OFlags::NOCTTY.bits() as i32;
    let line = options
        .read(true)
        .write(true)
        .custom_flags(flags)
        .open(path)?;
    let size = Winsize {
        ws_row: rows,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    tcsetwinsize(&line, size)?;
    Ok((ours, line.into()))
}

/// The screen after this output. Only cursor positions are interpreted, and colours are ignored.
fn shown(drawn: &str, rows: usize) -> String {
    let mut screen = vec![Vec::new(); rows];
    let (mut row, mut column) = (0, 0);
    let mut left = drawn.chars();
    while let Some(c) = left.next() {
        match c {
            '\u{1b}' => {
                let mut sequence = String::new();
                for next in left.by_ref() {
                    sequence.push(next);
                    if next.is_ascii_alphabetic() {
                        break;
                    }
                }
                let numbers = sequence.trim_start_matches('[');
                match sequence.chars().last() {
                    Some('H') => {
                        let mut coordinates = numbers.trim_end_matches('H').split(';');
                        let mut coordinate = || coordinates.next().and_then(|it| it.parse().ok());
                        row = coordinate().unwrap_or(1) - 1;
                        column = coordinate().unwrap_or(1) - 1;
                    }
                    Some('J') => screen.iter_mut().for_each(Vec::clear),
                    _ => {}
                }
            }
            '\r' => column = 0,
            '\n' => row += 1,
            _ => {
                let Some(line) = screen.get_mut(row) else {
                    continue;
                };
                if line.len() <= column {
                    line.resize(column + 1, ' ');
                }
                line[column] = c;
                column += 1;
            }
        }
    }
    let lines = screen.into_iter().map(String::from_iter);
    lines.collect::<Vec<String>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_written_at_the_cursor() {
        let drawn = "\u{1b}[2J\u{1b}[1;1Hone\u{1b}[2;3H\u{1b}[31mtwo\u{1b}[0m\u{1b}[1;2HNX";
        assert_eq!(shown(drawn, 3), "oNX\n  two\n");
    }
}
