//! The order of the writes of a plan. The operator and its simulators all execute a plan with [`execute`].
//!
//! The writes are independent, so one that is slow or fails delays no other. There are two exceptions:
//! - A listed validator should be recorded as a member first. Otherwise a crash between the two writes could take a
//!   newcomer off the list. But a slow StatefulSet must not hold up every list.
//! - The steps of the slots come before their Lease, so that the next holder sees the effect of the steps.

use std::future::ready;

use futures::future::{self, BoxFuture, Either};
use futures::{FutureExt as _, StreamExt as _, stream};

use super::decide::{ListRemoval, ListWrite, Plan, RecordWrite};
use crate::controller::peering::budgets::BudgetStep;
use crate::controller::recovery::{IssuedPermit, StopForInspection};
use crate::controller::rollout::plan::{PlannedSlots, SlotPlan, Step, VetoWrite};
use crate::controller::user_managed::UserManagedWrite;
use crate::peers::NodeId;

/// Concurrent writes of one kind.
const AT_ONCE: usize = 16;

/// One write of a plan.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
#[expect(private_interfaces, reason = "only this crate makes plans with ledgers")]
pub enum Write<'a> {
    Record(&'a RecordWrite),
    List(&'a ListWrite),
    Removal(&'a ListRemoval),
    Budget(&'a BudgetStep),
    Step(&'a Step),
    /// The Lease of the network with this short hash.
    Slots(&'a str, &'a PlannedSlots),
    Order(&'a IssuedPermit),
    Reminder(&'a NodeId),
    Recall(&'a StopForInspection),
    Guest(&'a UserManagedWrite),
    Veto(&'a VetoWrite),
}

/// Makes one write. It handles its own failure.
pub type Writer<'a, 'w> = &'w (dyn Fn(Write<'a>) -> BoxFuture<'w, ()> + Sync);

/// Makes the writes of a plan. The others wait for the records until `patience` ends.
pub async fn execute<'a, 'w>(plan: &'a Plan, patience: BoxFuture<'w, ()>, write: Writer<'a, 'w>) {
    let mut records = each(&plan.records, Write::Record, write);
    records.extend(each(&plan.user_managed.writes, Write::Guest, write));
    let records = run_concurrently(records).boxed();
    let late = match future::select(records, patience).await {
        Either::Left(_) => ready(()).boxed(),
        Either::Right(((), records)) => records,
    };
    let slots = plan.slots.iter().map(|(network, plan)| slots(network, plan, write));
    let slots = run_concurrently(slots.collect());
    tokio::join!(
        late,
        run_concurrently(each(&plan.lists, Write::List, write)),
        run_concurrently(each(&plan.removals, Write::Removal, write)),
        run_concurrently(each(&plan.budgets, Write::Budget, write)),
        slots,
        run_concurrently(each(&plan.rollout.vetoes, Write::Veto, write)),
        run_concurrently(each(&plan.recovery.permits, Write::Order, write)),
        run_concurrently(each(&plan.recovery.reminders, Write::Reminder, write)),
        run_concurrently(each(&plan.recovery.stops, Write::Recall, write)),
    );
}

fn each<'a, 'w, T>(items: &'a [T], kind: fn(&'a T) -> Write<'a>, write: Writer<'a, 'w>) -> Vec<BoxFuture<'w, ()>> {
    items.iter().map(kind).map(write).collect()
}

fn slots<'a, 'w>(network: &'a str, plan: &'a SlotPlan, write: Writer<'a, 'w>) -> BoxFuture<'w, ()> {
    let mut writes = each(&plan.steps, Write::Step, write);
    writes.extend(plan.write.as_ref().map(|slots| write(Write::Slots(network, slots))));
    Box::pin(async {
        for one in writes {
            one.await;
        }
    })
}

/// Makes these writes, some at once.
pub(super) async fn run_concurrently(writes: Vec<impl Future<Output = ()>>) {
    let writes = stream::iter(writes).buffer_unordered(AT_ONCE);
    writes.for_each(|()| ready(())).await;
}
