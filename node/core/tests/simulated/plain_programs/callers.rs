//! Which ways into a draining node close for its plain requesters, and when.

use zmesh_core::connection::{
    Connection, Draining, Entrance, Facts, Host, Input, Opening, Output, Profile, Route, Socket,
};
use zmesh_core::core::ClientKind;
use zmesh_core::life::Act;

use super::{At, NAME, World};
use crate::endpoints::seconds;

/// Returns the entrance that the connection names for its last reply.
fn tell(world: &World, at: At, connection: &mut Connection, input: Input) -> Option<Entrance> {
    let facts = Facts {
        core: &world.mesh.nodes[&at.0],
        socket: Socket::default(),
        host: &|| Host {
            acks: None,
            is_acked: true,
            silence: None,
            has_ended: false,
        },
        now: world.mesh.now,
    };
    connection.handle(input, facts);
    std::iter::from_fn(|| connection.poll_output()).find_map(|it| match it {
        Output::Dismissed(entrance) => Some(entrance),
        _ => None,
    })
}

#[test]
fn a_slow_request_closes_its_entrance_only_with_its_reply() {
    for endpoint in [None, Some("tcp://*:7000".to_string())] {
        let world = &mut World::new(0);
        let (worker, at) = (world.rep(world.far), world.requester(false));
        let entrance = Entrance {
            socket_type: "REQ".into(),
            endpoint,
        };
        let profile = Profile {
            kind: ClientKind::Requester {
                service: NAME.into(),
                errors: false,
            },
            entrance: entrance.clone(),
            route: Route::Loopback,
            opening: Opening::Accepted,
            answers_pings: true,
            is_encrypted: false,
            can_refuse_writes: true,
        };
        let mut draining = Draining::default();
        let connection = &mut draining.open(at.1, profile, world.mesh.now);
        world.send(at, &["", "slow"]);
        tell(
            world,
            at,
            connection,
            Input::Received { has_messages: true },
        );

        let (core, now) = (&world.mesh.nodes[&at.0], world.mesh.now);
        draining.begin([&mut *connection].into_iter(), now);
        let all = [&mut *connection].into_iter();
        draining.handle(Act::StopCallers(now), core, all, now);
        assert!(!draining.is_closed_to(&entrance, true));

        world.mesh.pass(seconds(2));
        assert_eq!(world.read(worker), ["slow"]);
        world.send(worker, &["", "reply"]);
        assert_eq!(world.read(at), ["reply"]);
        let dismissed = tell(world, at, connection, Input::Filled);
        draining.note_dismissed(dismissed.unwrap(), world.mesh.now);
        assert!(draining.is_closed_to(&entrance, true));
        let is_port_closed = draining.client_port_closed_until() > world.mesh.now;
        assert_eq!(is_port_closed, entrance.endpoint.is_none());
    }
}
