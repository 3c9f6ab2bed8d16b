//! How fast a new connection gets a backlog, if its socket confirms everything at once.

use bytes::Bytes;
use zmesh_core::connection::{
    Connection, Draining, EarlyEnds, Entrance, Facts, Host, Input, Interest, Opening, Output,
    Profile, Route, Socket, Write,
};
use zmesh_core::core::ClientKind;
use zmesh_core::mesh::Time;

use super::{At, NAME, World};
use crate::endpoints::seconds;
use crate::support::messages;

const COUNT: usize = 1000;
const STEP: Time = Time::from_millis(10);

struct Program<'a> {
    world: &'a mut World,
    at: At,
    connection: Connection,
    socket: Socket,
    interest: Interest,
    /// When each message has come.
    arrivals: Vec<Time>,
    has_ended_early: bool,
}

impl<'a> Program<'a> {
    fn start(world: &'a mut World, socket_type: &str) -> Self {
        let kind = match socket_type {
            "SUB" => ClientKind::Member(NAME.into()),
            _ => ClientKind::Puller(NAME.into()),
        };
        let at = world.open(world.far, kind.clone());
        let profile = Profile {
            kind,
            entrance: Entrance {
                socket_type: socket_type.into(),
                endpoint: None,
            },
            route: Route::Loopback,
            opening: Opening::Accepted,
            answers_pings: true,
            is_encrypted: false,
            can_refuse_writes: true,
        };
        world.mesh.tick = STEP;
        let mut program = Self {
            connection: Draining::default().open(at.1, profile, world.mesh.now),
            world,
            at,
            socket: Socket {
                has_room: true,
                ..Socket::default()
            },
            interest: Interest::Wanted,
            arrivals: Vec::new(),
            has_ended_early: false,
        };
        if socket_type == "SUB" {
            program.tell(Input::Subscribed { is_name: false });
            program.world.subscribe(at, NAME);
        }
        program
    }

    /// Returns how many messages it has got since its start.
    fn run(&mut self, time: Time) -> usize {
        let end = self.world.mesh.now + time;
        while self.world.mesh.now < end {
            let write = self.world.mesh.at(self.at.0, |core, now| {
                (self.connection).poll_write(core, self.socket, &|_| self.interest, now)
            });
            match write {
                Write::Messages(bytes) => {
                    self.socket.written += bytes.len() as u64;
                    let now = self.world.mesh.now;
                    self.arrivals.extend(messages(&bytes).iter().map(|_| now));
                }
                Write::Commands(_) => {
                    let number = Some(self.arrivals.len() as u64);
                    self.tell(Input::Pongs { count: 1, number });
                }
                Write::Blocked | Write::Empty => self.world.mesh.pass(STEP),
            }
        }
        self.arrivals.len()
    }

    /// Returns whether that end is reported.
    fn end(mut self) -> bool {
        self.tell(Input::Closed { is_by_client: true });
        self.has_ended_early
    }

    fn tell(&mut self, input: Input) {
        let host = Host {
            acks: None,
            is_acked: true,
            silence: None,
            has_ended: false,
        };
        let facts = Facts {
            core: &self.world.mesh.nodes[&self.at.0],
            socket: self.socket,
            host: &|| host,
            now: self.world.mesh.now,
        };
        self.connection.handle(input, facts);
        while let Some(output) = self.connection.poll_output() {
            match output {
                Output::Core(input) => self.world.mesh.input(self.at.0, input),
                Output::EndedEarly(_) => self.has_ended_early = true,
                _ => {}
            }
        }
    }
}

/// Fills both the group and the queue.
fn fill(world: &mut World) {
    for kind in [ClientKind::Publisher, ClientKind::Pusher] {
        let sender = world.open(world.near, kind);
        (0..COUNT).for_each(|_| world.send(sender, &[NAME, "body"]));
    }
}

fn with_backlog() -> World {
    let mut world = World::new(0);
    world.found_group(&[NAME]);
    fill(&mut world);
    world.mesh.pass(seconds(1));
    world
}

#[test]
fn a_subscriber_gets_a_few_dozen_messages_evenly_and_then_the_rest() {
    let world = &mut with_backlog();
    let mut program = Program::start(world, "SUB");
    assert_eq!(program.run(seconds(4)), 50);
    assert_eq!(program.run(seconds(2)), COUNT);
    let gaps = program.arrivals.windows(2).map(|it| it[1] - it[0]);
    assert_eq!(gaps.max(), Some(Time::from_millis(80)));
}

#[test]
fn a_pull_socket_is_not_paced() {
    let world = &mut with_backlog();
    assert_eq!(Program::start(world, "PULL").run(seconds(1)), COUNT);
}

#[test]
fn new_messages_are_neither_paced_nor_taken_for_a_backlog() {
    for socket_type in ["SUB", "PULL"] {
        let world = &mut World::new(0);
        let mut program = Program::start(world, socket_type);
        program.run(seconds(1));
        fill(program.world);
        assert_eq!(program.run(seconds(1)), COUNT);
        assert!(!program.end());
    }
}

#[test]
fn messages_wait_while_their_subscription_may_be_renewed() {
    let world = &mut with_backlog();
    let mut program = Program::start(world, "SUB");
    program.interest = Interest::Expected;
    assert_eq!(program.run(seconds(2)), 0);
    assert_eq!(program.run(seconds(2)), COUNT);
}

#[test]
fn only_a_short_connection_counts_as_an_early_end() {
    for (socket_type, time, is_early) in [("SUB", 1, true), ("PULL", 1, true), ("SUB", 61, false)] {
        let world = &mut with_backlog();
        let mut program = Program::start(world, socket_type);
        program.run(seconds(time));
        assert_eq!(program.end(), is_early, "{socket_type} after {time} s");
    }
}

#[test]
fn early_ends_are_reported_while_they_repeat() {
    let (mut ends, name) = (EarlyEnds::default(), Bytes::from(NAME));
    let reports = [0, 700, 710, 720, 730].map(|at| ends.note(&name, seconds(at)));
    assert_eq!(reports, [false, false, false, true, false]);
    assert!(ends.repeated(seconds(1000)).eq([(&name, 4)]));
    assert_eq!(ends.repeated(seconds(1400)).count(), 0);
}
