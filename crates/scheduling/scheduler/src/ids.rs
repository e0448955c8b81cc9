//! Typed indices of nodes, pods, pools and topology groups, and the collections that they index.
//!
//! Each ID is a position in the corresponding list of one cluster, so IDs sort in the order of that list.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut, Index, IndexMut};
use std::slice;

/// A position in a list, with a type that identifies the list.
pub trait Id: Copy {
    /// Returns the ID of the item at `index`, which must fit in a `u32`.
    fn from_index(index: usize) -> Self;

    /// Returns the position of the item in its list.
    fn index(self) -> usize;

    /// Returns the IDs of a list with `len` items, in ascending order.
    #[inline]
    fn all(len: usize) -> impl Iterator<Item = Self> {
        (0..len).map(Self::from_index)
    }
}

macro_rules! id {
    ($(#[$doc:meta])+ $name:ident) => {
        $(#[$doc])+
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
        #[repr(transparent)]
        pub struct $name(u32);

        impl Id for $name {
            #[inline]
            fn from_index(index: usize) -> Self {
                Self(index as u32)
            }

            #[inline]
            fn index(self) -> usize {
                self.0 as usize
            }
        }
    };
}

id! {
    /// The index of a node in `Cluster::nodes`.
    NodeId
}

id! {
    /// The index of a pod in `Cluster::pods`.
    PodId
}

id! {
    /// The index of a NodePool or node group in `Cluster::pools`.
    PoolId
}

id! {
    /// The index of a group of inter-pod rules in `Topology::groups`.
    GroupId
}

impl NodeId {
    /// Converts a node number of the cluster's device inventory, which lists the nodes in the same order.
    #[inline]
    pub(crate) const fn from_raw(number: u32) -> Self {
        Self(number)
    }

    /// Returns the node's number in the cluster's device inventory.
    #[inline]
    pub const fn raw(self) -> u32 {
        self.0
    }
}

/// A `Vec` that can only be indexed by `I`.
pub(crate) type IdVec<I, T> = IdList<I, Vec<T>>;

/// A boxed slice that can only be indexed by `I`.
pub(crate) type IdBox<I, T> = IdList<I, Box<[T]>>;

/// A list that can only be indexed by `I`. It has the same memory layout as its storage `S`.
#[derive(Clone, Debug, Default)]
#[repr(transparent)]
pub struct IdList<I, S> {
    items: S,
    id: PhantomData<I>,
}

impl<I: Id, T, S: Deref<Target = [T]>> IdList<I, S> {
    pub fn len(&self) -> usize {
        self.items.len()
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn get(&self, id: I) -> Option<&T> {
        self.items.get(id.index())
    }

    pub fn iter(&self) -> slice::Iter<'_, T> {
        self.items.iter()
    }

    /// Returns the IDs of all items, in ascending order.
    pub fn ids(&self) -> impl Iterator<Item = I> {
        I::all(self.len())
    }

    /// Returns all items with their IDs, in ascending order.
    pub fn iter_enumerated<'a>(&'a self) -> impl Iterator<Item = (I, &'a T)>
    where
        T: 'a,
    {
        self.iter()
            .enumerate()
            .map(|(index, item)| (I::from_index(index), item))
    }

    /// Returns the ID of the first item that matches.
    pub fn position(&self, matches: impl FnMut(&T) -> bool) -> Option<I> {
        self.iter().position(matches).map(I::from_index)
    }
}

impl<I, T, S: DerefMut<Target = [T]>> IdList<I, S> {
    pub fn iter_mut(&mut self) -> slice::IterMut<'_, T> {
        self.items.iter_mut()
    }
}

impl<I: Id, T, S: Deref<Target = [T]>> Index<I> for IdList<I, S> {
    type Output = T;

    #[inline]
    fn index(&self, id: I) -> &T {
        &self.items[id.index()]
    }
}

impl<I: Id, T, S: DerefMut<Target = [T]>> IndexMut<I> for IdList<I, S> {
    #[inline]
    fn index_mut(&mut self, id: I) -> &mut T {
        &mut self.items[id.index()]
    }
}

impl<I, T: Clone> IdVec<I, T> {
    pub(crate) fn extend_from_slice(&mut self, items: &[T]) {
        self.items.extend_from_slice(items);
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.items.truncate(len);
    }
}

impl<I, T> From<Vec<T>> for IdVec<I, T> {
    fn from(items: Vec<T>) -> Self {
        Self {
            items,
            id: PhantomData,
        }
    }
}

impl<I, T, S: FromIterator<T>> FromIterator<T> for IdList<I, S> {
    fn from_iter<Items: IntoIterator<Item = T>>(items: Items) -> Self {
        Self {
            items: items.into_iter().collect(),
            id: PhantomData,
        }
    }
}

impl<'a, I: Id, T: 'a, S: Deref<Target = [T]>> IntoIterator for &'a IdList<I, S> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, I, T: 'a, S: DerefMut<Target = [T]>> IntoIterator for &'a mut IdList<I, S> {
    type Item = &'a mut T;
    type IntoIter = slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

#[cfg(test)]
mod tests;
