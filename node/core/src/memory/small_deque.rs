//! A queue for the many places that usually have at most one item.

use std::collections::VecDeque;

use super::Shrink;

/// A queue that stores its first item inline. So a single item costs neither an allocation nor a
/// cache miss. The methods are those of `VecDeque`, and its iterators skip in constant time.
///
/// Invariant: `rest` is `None` if `first` is.
#[derive(Clone, Debug)]
pub(crate) struct SmallDeque<T> {
    first: Option<T>,
    #[allow(clippy::box_collection, reason = "takes one word instead of four")]
    rest: Option<Box<VecDeque<T>>>,
}

impl<T> Default for SmallDeque<T> {
    fn default() -> Self {
        let first = None;
        let rest = None;
        Self { first, rest }
    }
}

impl<T> SmallDeque<T> {
    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.as_ref().map_or(0, |it| it.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.first.as_ref()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.rest.as_ref().and_then(|it| it.back()).or(self.front())
    }

    pub(crate) fn get(&self, index: usize) -> Option<&T> {
        match index {
            0 => self.first.as_ref(),
            _ => self.rest.as_ref()?.get(index - 1),
        }
    }

    pub(crate) fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        match index {
            0 => self.first.as_mut(),
            _ => self.rest.as_mut()?.get_mut(index - 1),
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> + Clone {
        let rest = self.rest.as_ref().map(|it| it.as_slices());
        let (middle, last) = rest.unwrap_or_default();
        self.first.iter().chain(middle).chain(last)
    }

    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut T> {
        let rest = self.rest.as_mut().map(|it| it.as_mut_slices());
        let (middle, last) = rest.unwrap_or_default();
        self.first.iter_mut().chain(middle).chain(last)
    }

    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        if !self.front().is_some_and(&is_before) {
            return 0;
        }
        let rest = self.rest.as_ref();
        1 + rest.map_or(0, |it| it.partition_point(is_before))
    }

    #[inline]
    pub(crate) fn push_back(&mut self, item: T) {
        match self.first {
            None => self.first = Some(item),
            Some(_) => self.rest.get_or_insert_default().push_back(item),
        }
    }

    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        self.rest.take_if(|it| it.is_empty());
        let second = self.remove_from_rest(0);
        std::mem::replace(&mut self.first, second)
    }

    pub(crate) fn remove(&mut self, index: usize) -> Option<T> {
        match index {
            0 => self.pop_front(),
            _ => self.remove_from_rest(index - 1),
        }
    }

    #[inline]
    fn remove_from_rest(&mut self, index: usize) -> Option<T> {
        let rest = self.rest.as_mut()?;
        rest.shrink();
        rest.remove(index)
    }
}

impl<T> FromIterator<T> for SmallDeque<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut items = items.into_iter().fuse();
        let first = items.next();
        let mut rest = VecDeque::from_iter(items);
        rest.shrink_to_fit();
        let rest = (!rest.is_empty()).then(|| Box::new(rest));
        Self { first, rest }
    }
}

#[cfg(test)]
mod tests {
    use std::hash::BuildHasher;

    use foldhash::quality::FixedState;

    use super::*;

    #[test]
    fn it_behaves_like_a_deque_and_has_no_allocation_when_empty() {
        let (mut queue, mut model) = (SmallDeque::default(), VecDeque::new());
        let mix = |step: u64| FixedState::default().hash_one(step);
        for step in 0..2000 {
            let at = mix(!step) as usize % 4;
            match mix(step) % 8 {
                0..3 => {
                    queue.push_back(step);
                    model.push_back(step);
                }
                3..6 => assert_eq!(queue.pop_front(), model.pop_front()),
                6 => assert_eq!(queue.remove(at), model.remove(at)),
                _ => queue = model.iter().copied().collect(),
            }
            assert!(queue.iter().eq(&model) && queue.iter_mut().eq(&mut model));
            assert_eq!((queue.len(), queue.back()), (model.len(), model.back()));
            assert_eq!(queue.get(at), model.get(at));
            assert_eq!(queue.get_mut(at), model.get_mut(at));
            let is_old = |it: &u64| it + 5 < step;
            assert_eq!(queue.partition_point(is_old), model.partition_point(is_old));
            assert!(!queue.is_empty() || queue.rest.is_none());
        }
    }
}
