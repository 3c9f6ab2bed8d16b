//! The crate `zmesh-partition`.

use zmesh_partition::{
    MAX_KEY_BYTES, MAX_MEMBERS, Member, MemberId, Moves, Owners, PARTITIONS, Partition, Table,
    candidates, key, moves,
};

use crate::any;

fn member() {
    let _ = Member {
        id: any::<MemberId>(),
        weight: any::<u8>(),
    };
}

fn moves_type() {
    let _ = Moves {
        partitions: any::<Vec<Partition>>(),
        minimum: any::<usize>(),
    };
}

fn partition() {
    let _: fn(u16) -> Option<Partition> = Partition::new;
    let _: fn(&[u8]) -> Partition = Partition::of_key;
    let _: fn(&[u8]) -> Partition = Partition::of_topic;
    let _: usize = Partition::all().rev().len();
    let _: fn(Partition) -> u16 = Partition::get;
    let _: fn(Partition) -> usize = Partition::index;
}

fn table() {
    let _: fn() -> Table = Table::empty;
    let _: fn(&[Member]) -> Table = Table::new;
    let _: fn(&Table, Partition) -> Option<MemberId> = Table::owner;
    let _: fn(&Table, Partition) -> Owners = Table::owners;
    let _: Option<usize> = any::<Table>().owner_indices(any::<Partition>()).next();
    let _: fn(&Table, MemberId) -> u32 = Table::partitions_of;
    let _: fn(&Table) -> &[MemberId] = Table::members;
    let _: fn(&Table) -> bool = Table::is_empty;
}

fn others() {
    let _: usize = MAX_KEY_BYTES;
    let _: usize = MAX_MEMBERS;
    let _: u16 = PARTITIONS;
    let _: fn(&[Member], Partition) -> Vec<MemberId> = candidates;
    let _: fn(&[u8]) -> &[u8] = key;
    let _: fn(&Table, &Table) -> Moves = moves;
}
