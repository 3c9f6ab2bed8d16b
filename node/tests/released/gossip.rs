//! The crate `zmesh-gossip`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use zmesh_gossip::{
    Body, Config, DecodeError, Event, Gossip, Header, InvalidMember, Kind, Known, MAX_PACKET_IN,
    MAX_PACKET_OUT, Me, Member, NodeId, Outcome, Output, PROTOCOL_VERSION, Packet, RTT_BOUNDS,
    Refusal, State, Stats, Verdict, decode, encode,
};

use crate::any;

fn body() {
    match any() {
        Body::Join {
            via: _,
            name: _,
            cluster: _,
            partitions: _,
        }
        | Body::JoinAck { via: _, verdict: _ }
        | Body::Ping {
            seq: _,
            target: _,
            nonce: _,
        }
        | Body::Ack { seq: _, lag_ms: _ }
        | Body::PingReq {
            seq: _,
            target: _,
            nonce: _,
            address: _,
        }
        | Body::PingRes { seq: _, outcome: _ }
        | Body::WrongTarget { seq: _ }
        | Body::Gossip
        | Body::SyncReq { buckets: _ }
        | Body::SyncRes { buckets: _ }
        | Body::Accuse
        | Body::Leave
        | Body::LeaveAck
        | Body::Twin {
            uptime_ms: _,
            established: _,
            client: _,
        }
        | Body::Stop {
            nonce: _,
            client: _,
        } => {}
    }
    let _: fn(&Body) -> Kind = Body::kind;
}

fn config() {
    let _ = Config {
        partitions: any::<u32>(),
        tick: any::<Duration>(),
        ring_successors: any::<usize>(),
        helpers: any::<usize>(),
        direct_min: any::<Duration>(),
        direct_max: any::<Duration>(),
        probe_window: any::<Duration>(),
        health_worst: any::<u32>(),
        gossip_interval: any::<Duration>(),
        gossip_fanout: any::<usize>(),
        retransmit_factor: any::<u32>(),
        piggyback_bytes: any::<usize>(),
        suspicion_min_ticks: any::<u32>(),
        suspicion_max_factor: any::<u32>(),
        lateness_factor: any::<u32>(),
        confirmations: any::<usize>(),
        partition_percent: any::<usize>(),
        refused_suspicion: any::<Duration>(),
        isolation_hold: any::<Duration>(),
        isolation_silence: any::<Duration>(),
        stall: any::<Duration>(),
        join_patience: any::<Duration>(),
        name_conflict_patience: any::<Duration>(),
        seed_retry: any::<Duration>(),
        refused_seed_retry: any::<Duration>(),
        reconnect_interval: any::<Duration>(),
        reconnect_backoff_after: any::<Duration>(),
        reconnect_pace: any::<Duration>(),
        sync_interval: any::<Duration>(),
        view_quiet: any::<Duration>(),
        view_latest: any::<Duration>(),
        tombstone_keep: any::<Duration>(),
        tombstone_spread: any::<Duration>(),
        max_members: any::<usize>(),
        max_seeds: any::<usize>(),
        max_probes: any::<usize>(),
    };
    let _: fn() -> Config = Config::local;
}

fn decode_error() {
    match any() {
        DecodeError::Empty
        | DecodeError::TooLong(_)
        | DecodeError::Version(_)
        | DecodeError::Malformed
        | DecodeError::Field(_)
        | DecodeError::Member(_) => {}
    }
}

fn event() {
    match any() {
        Event::Discovered {
            name: _,
            address: _,
        }
        | Event::Restarted {
            name: _,
            address: _,
        }
        | Event::Suspected { name: _ }
        | Event::Recovered { name: _ }
        | Event::Died { name: _ }
        | Event::Left { name: _ }
        | Event::Refuted { incarnation: _ }
        | Event::NameContested { address: _ }
        | Event::Stalled { gap: _ }
        | Event::Lagging { name: _, lag: _ }
        | Event::TableFull => {}
    }
}

fn gossip() {
    let _: fn(Config, Me, Vec<String>, u64, Duration) -> Result<Gossip, InvalidMember> =
        Gossip::new;
    let _: fn(&mut Gossip, &[u8], Duration) = Gossip::handle_packet;
    let _: fn(&mut Gossip, Duration) = Gossip::handle_timeout;
    let _: fn(&mut Gossip, &str, Duration) = Gossip::handle_refused;
    let _: fn(&mut Gossip, &str, Duration) = Gossip::handle_reset;
    let _: fn(&mut Gossip, Member, Duration) = Gossip::handle_record;
    let _: fn(&mut Gossip, BTreeMap<u64, Duration>, Duration) = Gossip::handle_link_activity;
    let _: fn(&mut Gossip, &str, &[SocketAddr], Duration) = Gossip::handle_resolved;
    let _: fn(&mut Gossip, Duration) = Gossip::set_ready;
    let _: fn(&mut Gossip, Duration) = Gossip::set_leaving;
    let _: fn(&mut Gossip, Duration) = Gossip::set_handed_off;
    let _: fn(&mut Gossip, Duration) = Gossip::leave;
    let _: fn(&mut Gossip, Duration) = Gossip::set_lag;
    let _: fn(&mut Gossip) -> Option<Output> = Gossip::poll_output;
    let _: fn(&Gossip) -> Duration = Gossip::next_deadline;
    let _: fn(&Gossip) -> NodeId = Gossip::id;
    let _: fn(&Gossip) -> &Member = Gossip::me;
    let _: Option<Known> = any::<&Gossip>().members().next();
    let _: fn(&Gossip, NodeId) -> Option<&Member> = Gossip::member;
    let _: fn(&Gossip) -> Vec<String> = Gossip::silent_seeds;
    let _: fn(&Gossip) -> u64 = Gossip::view_hash;
    let _: fn(&Gossip) -> Stats = Gossip::stats;
}

fn header() {
    let _ = Header {
        cluster: any::<u64>(),
        from: any::<NodeId>(),
        epoch: any::<u64>(),
        nonce: any::<u64>(),
        incarnation: any::<u64>(),
        address: any::<String>(),
        digest: any::<u64>(),
        view: any::<u64>(),
    };
}

fn invalid_member() {
    let _ = InvalidMember(any::<&'static str>());
}

fn kind() {
    match any() {
        Kind::Join
        | Kind::JoinAck
        | Kind::Ping
        | Kind::Ack
        | Kind::PingReq
        | Kind::PingRes
        | Kind::WrongTarget
        | Kind::Gossip
        | Kind::SyncReq
        | Kind::SyncRes
        | Kind::Accuse
        | Kind::Leave
        | Kind::LeaveAck
        | Kind::Twin
        | Kind::Stop => {}
    }
    let _: usize = Kind::COUNT;
    let _: [(Kind, &str); Kind::COUNT] = Kind::ALL;
}

fn known() {
    let _ = Known {
        member: any::<&Member>(),
        rtt: any::<Option<Duration>>(),
        view_hash: any::<Option<u64>>(),
        lag: any::<Duration>(),
    };
}

fn me() {
    let _ = Me {
        cluster: any::<String>(),
        name: any::<String>(),
        epoch: any::<u64>(),
        nonce: any::<u64>(),
        client: any::<String>(),
        gossip: any::<String>(),
        link: any::<String>(),
        zone: any::<String>(),
        weight: any::<u8>(),
        versions: any::<(u16, u16)>(),
    };
}

fn member() {
    let _ = Member {
        id: any::<NodeId>(),
        name: any::<String>(),
        epoch: any::<u64>(),
        nonce: any::<u64>(),
        incarnation: any::<u64>(),
        state: any::<State>(),
        client: any::<String>(),
        gossip: any::<String>(),
        link: any::<String>(),
        zone: any::<String>(),
        weight: any::<u8>(),
        ready: any::<bool>(),
        leaving: any::<bool>(),
        accusers: any::<BTreeSet<NodeId>>(),
        age: any::<Duration>(),
        versions: any::<(u16, u16)>(),
        fields: any::<BTreeMap<u16, Vec<u8>>>(),
    };
    let _: fn(&Member) -> bool = Member::in_view;
    let _: fn(&Member) -> bool = Member::has_handed_off;
    let _: fn(&Member) -> bool = Member::is_live;
    let _: fn(&mut Member, &Member) -> bool = Member::merge;
    let _: fn(&Member) -> Vec<u8> = Member::encode;
    let _: fn(&[u8]) -> Result<Member, DecodeError> = Member::decode;
    let _: fn(&Member) -> Result<(), InvalidMember> = Member::check;
}

fn node_id() {
    let _ = NodeId(any::<[u8; 16]>());
    let _: fn(&str, &str) -> NodeId = NodeId::new;
}

fn outcome() {
    match any() {
        Outcome::Ack | Outcome::Nack { healthy: _ } | Outcome::Refused | Outcome::WrongTarget => {}
    }
}

fn output() {
    match any() {
        Output::Send { to: _, packet: _ }
        | Output::Resolve { seed: _ }
        | Output::MembersChanged
        | Output::View { hash: _, ids: _ }
        | Output::Joined { alone: _ }
        | Output::Refused { by: _, reason: _ }
        | Output::RefusedOther {
            name: _,
            address: _,
            reason: _,
        }
        | Output::NameConflict {
            gossip: _,
            client: _,
        }
        | Output::Departed
        | Output::Event(_) => {}
    }
}

fn packet() {
    let _ = Packet {
        version: any::<u8>(),
        header: any::<Header>(),
        body: any::<Body>(),
        records: any::<Vec<Member>>(),
    };
}

fn refusal() {
    match any() {
        Refusal::Cluster { joiner: _, seed: _ }
        | Refusal::Version { joiner: _, seed: _ }
        | Refusal::Partitions { joiner: _, seed: _ } => {}
    }
}

fn state() {
    match any() {
        State::Alive | State::Suspect | State::Dead | State::Left => {}
    }
}

fn stats() {
    let _ = Stats {
        sent: any::<[u64; Kind::COUNT]>(),
        received: any::<[u64; Kind::COUNT]>(),
        sent_bytes_by: any::<[u64; Kind::COUNT]>(),
        received_bytes_by: any::<[u64; Kind::COUNT]>(),
        sent_bytes: any::<u64>(),
        received_bytes: any::<u64>(),
        malformed: any::<u64>(),
        foreign: any::<u64>(),
        records_rejected: any::<u64>(),
        probes: any::<u64>(),
        probes_indirect: any::<u64>(),
        probes_failed: any::<u64>(),
        probes_spared: any::<u64>(),
        refused_connections: any::<u64>(),
        reset_connections: any::<u64>(),
        wrong_targets: any::<u64>(),
        suspicions: any::<u64>(),
        refutations: any::<u64>(),
        deaths: any::<u64>(),
        flaps: any::<u64>(),
        rtt_counts: any::<[u64; RTT_BOUNDS.len() + 1]>(),
        rtt_sum: any::<Duration>(),
        leaves: any::<u64>(),
        joins: any::<u64>(),
        refusals: any::<u64>(),
        syncs: any::<u64>(),
        stalls: any::<u64>(),
        health: any::<u64>(),
    };
    let _: fn(&Stats, Kind) -> u64 = Stats::sent_of;
    let _: fn(&Stats, Kind) -> u64 = Stats::received_of;
}

fn verdict() {
    match any() {
        Verdict::Accept { part: _, parts: _ } | Verdict::Refuse(_) => {}
    }
}

fn others() {
    let _: usize = MAX_PACKET_IN;
    let _: usize = MAX_PACKET_OUT;
    let _: u8 = PROTOCOL_VERSION;
    let _: [Duration; 14] = RTT_BOUNDS;
    let _: fn(&[u8]) -> Result<Packet, DecodeError> = decode;
    let _: fn(&Packet) -> Vec<u8> = encode;
}
