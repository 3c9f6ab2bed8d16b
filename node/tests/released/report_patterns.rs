//! The reports about queues, services and last values.

use std::collections::BTreeMap;

use zmesh_node::report::{
    Asked, Changed, DeadTask, DeadTasks, Deleted, Kept, Latency, Queue, Queues, Requests, Retried,
    Service, Services, Tasks, Value, Values, WaitingTask, WaitingTasks, Worker, WorkerTotals,
};

use crate::any;

fn asked() {
    let _ = Asked {
        name: any::<String>(),
        owner: any::<String>(),
        answered_total: any::<u64>(),
        failed_total: any::<BTreeMap<String, u64>>(),
        requests_per_second: any::<f64>(),
        failed_per_second: any::<f64>(),
    };
}

fn changed() {
    let _: u64 = any::<Changed>().tasks;
}

fn dead_task() {
    let _ = DeadTask {
        id: any::<String>(),
        attempts: any::<u8>(),
        reason: any::<String>(),
        frames: any::<Vec<String>>(),
    };
}

fn dead_tasks() {
    let _ = DeadTasks {
        tasks: any::<Vec<DeadTask>>(),
        silent: any::<Vec<String>>(),
    };
}

fn deleted() {
    let _: u64 = any::<Deleted>().topics;
    let _: Option<String> = any::<Deleted>().next;
}

fn kept() {
    let _ = Kept {
        topics: any::<u64>(),
        messages: any::<u64>(),
        bytes: any::<u64>(),
        limit_bytes: any::<u64>(),
        evicted_total: any::<u64>(),
    };
}

fn queue() {
    let _ = Queue {
        name: any::<String>(),
        owner: any::<String>(),
        copy: any::<Option<String>>(),
        copied: any::<bool>(),
        uncopied_for_seconds: any::<Option<f64>>(),
        disks: any::<u8>(),
        ready: any::<u64>(),
        delayed: any::<u64>(),
        given: any::<u64>(),
        dead: any::<u64>(),
        untaken: any::<u64>(),
        bytes: any::<u64>(),
        given_total: any::<u64>(),
        again_total: any::<u64>(),
        done_total: any::<u64>(),
        dead_total: any::<u64>(),
        staff: any::<WorkerTotals>(),
        workers: any::<Vec<Worker>>(),
    };
}

fn queues() {
    let _ = Queues {
        queues: any::<Vec<Queue>>(),
        silent: any::<Vec<String>>(),
    };
}

fn requests() {
    let _ = Requests {
        answered: any::<Latency>(),
        failed_total: any::<BTreeMap<String, u64>>(),
        in_flight: any::<u64>(),
        waiting: any::<u64>(),
        services: any::<u64>(),
        workers: any::<u64>(),
    };
}

fn retried() {
    let _ = Retried {
        tasks: any::<u64>(),
        silent: any::<Vec<String>>(),
    };
}

fn service() {
    let _ = Service {
        name: any::<String>(),
        owner: any::<String>(),
        waiting: any::<u64>(),
        answered_total: any::<u64>(),
        failed_total: any::<BTreeMap<String, u64>>(),
        requests_per_second: any::<f64>(),
        failed_per_second: any::<f64>(),
        staff: any::<WorkerTotals>(),
        workers: any::<Vec<Worker>>(),
    };
}

fn services() {
    let _ = Services {
        services: any::<Vec<Service>>(),
        silent: any::<Vec<String>>(),
        asked: any::<Vec<Asked>>(),
    };
}

fn tasks() {
    let _ = Tasks {
        pushed_total: any::<u64>(),
        untaken: any::<u64>(),
        done_total: any::<u64>(),
        dead_total: any::<u64>(),
        ready: any::<u64>(),
        unattended: any::<u64>(),
        given: any::<u64>(),
        dead: any::<u64>(),
        queues: any::<u64>(),
        workers: any::<u64>(),
        stray_queues: any::<u64>(),
    };
}

fn value() {
    let _ = Value {
        topic: any::<String>(),
        messages: any::<Vec<Vec<String>>>(),
    };
}

fn values() {
    let _ = Values {
        values: any::<Vec<Value>>(),
        next: any::<Option<String>>(),
        silent: any::<Vec<String>>(),
    };
    let _: fn(&[Vec<Vec<u8>>]) -> Values = Values::of_messages;
}

fn waiting_task() {
    let _: String = any::<WaitingTask>().id;
    let _: u8 = any::<WaitingTask>().attempts;
    let _: f64 = any::<WaitingTask>().delay_seconds;
    let _: Vec<String> = any::<WaitingTask>().frames;
}

fn waiting_tasks() {
    let _: Vec<WaitingTask> = any::<WaitingTasks>().tasks;
    let _: Vec<String> = any::<WaitingTasks>().silent;
}

fn worker() {
    let _ = Worker {
        node: any::<String>(),
        id: any::<u64>(),
        credit: any::<u32>(),
        outstanding: any::<u32>(),
    };
}

fn worker_totals() {
    let _ = WorkerTotals {
        workers: any::<u64>(),
        credit: any::<u64>(),
        outstanding: any::<u64>(),
        at: any::<BTreeMap<String, u64>>(),
    };
}
