//! `zmesh sub --group`: a member of a consumer group.

use anyhow::Result;
use zmesh_client::Source;
use zmesh_core::names::groups;
use zmesh_core::text;

use super::{SubArgs, prefixes, print};
use crate::exit::Outcome;
use crate::output::{Output, StdoutClosed};
use crate::{stderr, worker};

/// The member's credit. Messages not printed when the member ends go to other members.
const CREDIT: u64 = 100;

/// Prints messages, and acknowledges each with `done` after printing it.
pub(super) fn run(args: &SubArgs, group: &str) -> Result<Outcome> {
    let count = args.count.unwrap_or(u64::MAX);
    let source = if args.sticky {
        Source::sticky_group(prefixes(args), group)
    } else {
        Source::group(prefixes(args), group)
    };
    let worker = worker::connect(
        &args.target,
        worker::Jobs::Printed,
        args.timeout,
        async |it| it.worker(source, CREDIT.min(count) as usize).await,
    )?;

    let mut output = Output::stdout();
    let outcome = worker::run(worker.without_progress_reports(), |worker| {
        for left in (0..count).rev() {
            let Some((task, ack)) = worker::next(worker, args.timeout)? else {
                return Ok(worker::outcome_without_task(args.count));
            };
            let printed =
                print(args, &mut output, &task.body.to_vec()).and_then(|()| output.flush());
            if left == 0 {
                // Without this, the ack would bring more messages.
                worker.stop();
            }
            worker::ack_printed(ack, printed)?;
        }
        Ok(Outcome::Done)
    });

    // Other errors can mean that the node has refused the member.
    let has_joined = match &outcome {
        Ok(_) => true,
        Err(error) => error.is::<StdoutClosed>(),
    };
    if !has_joined {
        return outcome;
    }

    for prefix in prefixes(args) {
        let queue = text::of(&groups::name(group.as_bytes(), prefix.as_bytes()));
        stderr::print(&format!(
            "the group goes on collecting messages. If nobody needs it: zmesh queue delete '{}'",
            queue.replace('\'', r"'\''")
        ));
    }
    outcome
}
