//! Stores a queue's tasks compactly, and finds them by their position in the queue or by their id.
//!
//! The tasks at 64 neighbouring positions share one allocation, called a page. So the map of pages
//! has few entries, and a queue that empties frees whole pages.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use foldhash::fast::FixedState;

use super::Task;
use super::index::Index;
use super::order::Order;
use crate::memory::Shrink;
use crate::wire::queues::TaskId;

/// How many neighbouring queue positions share one page of the task table. A page has a 64-bit
/// mask, with one bit for each position.
const PAGE: u64 = u64::BITS as u64;

/// For a position in the queue, returns the number of its page in the task table, and its bit in
/// that page's mask of occupied positions.
fn place(order: Order) -> (u64, u64) {
    (order.key() / PAGE, 1 << (order.key() % PAGE))
}

/// The tasks of one queue.
#[derive(Debug, Default)]
pub(super) struct Table {
    pages: HashMap<u64, Page, FixedState>,
    /// The keys of the hash map `pages`, sorted, so that the tasks can be read in order.
    numbers: BTreeSet<u64>,
    /// The position in the queue for each task id.
    index: Index<Order>,
}

#[derive(Debug, Default)]
struct Page {
    mask: u64,
    /// The tasks of this page in queue order: one for each bit that is set in `mask`.
    tasks: VecDeque<Task>,
}

impl Page {
    /// The index in `tasks` for a bit of the mask: the number of set bits below it.
    fn rank(&self, bit: u64) -> usize {
        (self.mask & (bit - 1)).count_ones() as usize
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) fn at(&self, order: Order) -> Option<&Task> {
        let (number, bit) = place(order);
        let page = self.pages.get(&number).filter(|it| it.mask & bit != 0)?;
        page.tasks.get(page.rank(bit))
    }

    pub(super) fn index(&self) -> &Index<Order> {
        &self.index
    }

    pub(super) fn get(&self, id: TaskId) -> Option<&Task> {
        self.at(self.index.get(id)?)
    }

    pub(super) fn get_mut(&mut self, id: TaskId) -> Option<&mut Task> {
        let (number, bit) = place(self.index.get(id)?);
        let page = self.pages.get_mut(&number)?;
        let rank = page.rank(bit);
        page.tasks.get_mut(rank)
    }

    /// Adds a task at the position `task.order`, which must be free.
    pub(super) fn insert(&mut self, task: Task) {
        self.index.insert(task.id, task.order);
        let (number, bit) = place(task.order);
        let page = self.pages.entry(number).or_default();
        if page.mask == 0 {
            self.numbers.insert(number);
        }
        assert_eq!(page.mask & bit, 0, "each position has one task");
        page.mask |= bit;
        page.tasks.insert(page.rank(bit), task);
    }

    pub(super) fn remove(&mut self, id: TaskId) -> Option<Task> {
        let order = self.index.remove(id)?;
        self.take(order)
    }

    /// Gives a task a new position.
    pub(super) fn move_to(&mut self, id: TaskId, order: Order) {
        if let Some(mut task) = self.index.get(id).and_then(|it| self.take(it)) {
            task.order = order;
            self.insert(task);
        }
    }

    fn take(&mut self, order: Order) -> Option<Task> {
        let (number, bit) = place(order);
        let page = self.pages.get_mut(&number)?;
        page.mask &= !bit;
        let task = page.tasks.remove(page.rank(bit));
        if page.mask == 0 {
            self.pages.remove(&number);
            self.pages.shrink();
            self.numbers.remove(&number);
        } else if page.tasks.len() * 8 <= page.tasks.capacity() {
            // Shrink a page of the table that is nearly empty, so that a task that stays for long,
            // such as a dead letter, does not keep memory for 64 tasks allocated.
            page.tasks.shrink_to_fit();
        }

        task
    }

    /// The tasks from a position on, in order.
    pub(super) fn from(&self, order: Order) -> impl Iterator<Item = &Task> {
        let (first_page, _) = place(order);
        self.numbers
            .range(first_page..)
            .flat_map(|number| &self.pages[number].tasks)
            .skip_while(move |task| task.order < order)
    }
}

/// A sorted set of positions of tasks in a queue, stored as bit masks.
#[derive(Debug, Default)]
pub(super) struct Positions {
    masks: BTreeMap<u64, u64>,
    len: usize,
}

impl Positions {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, order: Order) {
        let (number, bit) = place(order);
        let mask = self.masks.entry(number).or_default();
        self.len += usize::from(*mask & bit == 0);
        *mask |= bit;
    }

    pub(super) fn remove(&mut self, order: Order) {
        let (number, bit) = place(order);
        let Some(mask) = self.masks.get_mut(&number) else {
            return;
        };
        self.len -= usize::from(*mask & bit != 0);
        *mask &= !bit;
        if *mask == 0 {
            self.masks.remove(&number);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Order> {
        self.masks.iter().flat_map(|(number, mask)| {
            let without_first = |mask: &u64| Some(mask & (mask - 1)).filter(|it| *it != 0);
            let masks = std::iter::successors(Some(*mask), without_first);
            masks.map(move |mask| Order::from_key(number * PAGE + u64::from(mask.trailing_zeros())))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::queues::copy::Entered;
    use crate::wire::queues::{Attempts, Carried, Entry, Standing};

    fn id(order: Order) -> TaskId {
        let (origin, number) = (order.key() % 3, order.key() + 1);
        TaskId { origin, number }
    }

    fn task(order: Order) -> Task {
        let task = Carried {
            id: id(order),
            attempt: Attempts::NONE,
            standing: Standing::Ready,
            body: bytes::Bytes::new().into(),
        };
        let entered = Entered::at(Default::default());
        Task::new(&Entry { previous: 0, task }, order, entered)
    }

    fn orders() -> impl Strategy<Value = Order> {
        (0u64..700).prop_map(Order::from_key)
    }

    fn bytes_of(table: &Table) -> usize {
        let pages = table.pages.values().map(|it| it.tasks.capacity());
        pages.sum::<usize>() * size_of::<Task>() + table.index.allocation_size()
    }

    #[test]
    fn a_task_takes_little_memory_and_returns_it() {
        let (mut table, count) = (Table::default(), 100_000);
        for order in (0..count).map(Order::from_key) {
            table.insert(task(order));
        }
        assert!(bytes_of(&table) <= 100 * table.len());
        let done = (0..count)
            .filter(|order| order % 1000 != 0)
            .map(Order::from_key);
        for order in done {
            assert!(table.remove(id(order)).is_some());
        }
        assert!(bytes_of(&table) <= 1000 * table.len());
    }

    proptest! {
        #[test]
        fn both_behave_like_an_ordered_set(
            changes in prop::collection::vec((orders(), any::<bool>()), 0..3000),
            start in orders(),
        ) {
            let (mut table, mut positions) = (Table::default(), Positions::default());
            let mut model = BTreeSet::new();
            for (order, adds) in changes {
                if adds {
                    positions.insert(order);
                    if model.insert(order) {
                        table.insert(task(order));
                    }
                } else {
                    positions.remove(order);
                    let removed = table.remove(id(order)).map(|it| it.order);
                    prop_assert_eq!(removed, model.take(&order));
                }
                let found = table.get_mut(id(start)).map(|it| it.order);
                prop_assert_eq!(found, model.get(&start).copied());
                prop_assert_eq!([table.len(), positions.len()], [model.len(); 2]);
            }
            prop_assert!(positions.iter().eq(model.iter().copied()));
            prop_assert!(table.from(start).map(|it| &it.order).eq(model.range(start..)));
        }
    }
}
