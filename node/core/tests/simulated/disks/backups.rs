//! A backup has one clock, whatever the wall clocks of the nodes show.

use zmesh_core::core::Input;
use zmesh_core::disk::Rows;
use zmesh_core::mesh::Time;

use super::{DAY, Stored, Table, write};

/// Three nodes, of which one is ahead and one is behind.
fn with_wrong_clocks() -> Stored {
    let mut stored = Stored::new(3);
    let wall = stored.wall + stored.mesh.now;
    stored.mesh.input(2, Input::Clock(wall + DAY));
    stored.mesh.input(3, Input::Clock(wall - DAY));
    stored
}

#[test]
fn tasks_keep_their_delays_between_meshes_with_wrong_clocks() {
    let (mut source, mut table) = (with_wrong_clocks(), Table::new());
    for queue in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        source.send(1, &["$zmesh.push-later", queue, queue, "600000", "task"]);
    }
    let wall = source.wall + source.mesh.now;
    for node in source.mesh.ids() {
        let mesh = &mut source.mesh;
        let page = mesh.at(node, |it, now| it.read_backup(b"", Some(wall), now));
        write(&mut table, &page.unwrap().rows);
    }
    for (seconds, tasks) in [(500, [0, 8]), (600, [8, 0])] {
        let (mut target, mut rows) = (with_wrong_clocks(), Rows::default());
        table.iter().for_each(|it| rows.read(it.0, it.1).unwrap());
        for mut part in rows.into_parts() {
            part.resume_at(wall + Time::from_secs(seconds));
            for node in target.mesh.ids() {
                let mesh = &mut target.mesh;
                mesh.at(node, |it, now| it.add_backup(part.clone(), false, now));
            }
        }
        assert_eq!(target.state(1).0, tasks);
    }
}
