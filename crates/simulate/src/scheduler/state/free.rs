//! An index of free resources that finds a node for a pod without checking every node.

use std::cell::RefCell;

use crate::ids::{Id, NodeId};
use crate::model::Resource;

/// The number of nodes in a block, which equals the bits in a word of a [`NodeSet`](crate::node_set::NodeSet).
const BLOCK: usize = 64;

/// Up to this many nodes of a block are checked one by one.
const FEW_NODES: u32 = 16;

/// The free resources of each node.
#[derive(Debug)]
pub(in crate::scheduler) struct FreeResources {
    width: usize,
    amounts: Vec<i64>,
    /// A cache, which a search tightens.
    peaks: RefCell<Peaks>,
}

#[derive(Debug)]
struct Peaks {
    /// For each block and resource, an upper bound on the free amount of any node.
    amounts: Vec<i64>,
    /// Whether a block's bounds are exact.
    is_exact: Vec<bool>,
}

impl FreeResources {
    pub(super) fn new(free_by_node: Vec<i64>, width: usize) -> Self {
        let blocks = free_by_node.len().div_ceil((BLOCK * width).max(1));
        let mut peaks = Peaks { amounts: vec![0; blocks * width], is_exact: vec![false; blocks] };
        (0..blocks).for_each(|block| peaks.refresh(block, &free_by_node, width));
        Self { width, amounts: free_by_node, peaks: RefCell::new(peaks) }
    }

    /// Returns the free amount of a resource on a node.
    pub(in crate::scheduler) fn get(&self, node: NodeId, resource: Resource) -> i64 {
        self.amounts[node.index() * self.width + resource.0 as usize]
    }

    /// Returns whether the requests fit on the node.
    pub(in crate::scheduler) fn fits(&self, node: NodeId, requests: &[(Resource, i64)]) -> bool {
        let free = &self.amounts[node.index() * self.width..][..self.width];
        requests.iter().all(|(resource, amount)| *amount <= free[resource.0 as usize])
    }

    /// Subtracts the requests from a node `times` times. A negative count adds them back.
    pub(super) fn take(&mut self, node: NodeId, requests: &[(Resource, i64)], times: i64) {
        let block = node.index() / BLOCK;
        let free = &mut self.amounts[node.index() * self.width..][..self.width];
        let cache = self.peaks.get_mut();
        let peaks = &mut cache.amounts[block * self.width..][..self.width];
        for (resource, amount) in requests {
            let free = &mut free[resource.0 as usize];
            let peak = &mut peaks[resource.0 as usize];
            *free -= amount * times;
            *peak = (*peak).max(*free);
        }
        cache.is_exact[block] = false;
    }

    /// Removes the nodes of a block that lack one of the first two resources, which usually decide. It has no branch
    /// for each node, because nearly full nodes make such branches unpredictable.
    fn narrow(&self, block: usize, nodes: u64, requests: &[(Resource, i64)]) -> u64 {
        let [(first, first_amount), (second, second_amount), ..] = *requests else { return nodes };
        let rows = self.amounts[block * BLOCK * self.width..].chunks_exact(self.width).take(BLOCK);
        let fits = |free: &[i64]| {
            u64::from(first_amount <= free[usize::from(first.0)])
                & u64::from(second_amount <= free[usize::from(second.0)])
        };
        nodes & rows.rev().fold(0, |mask, free| mask << 1 | fits(free))
    }

    /// Returns the first node in the bit set `open` that fits the requests and for which `accepts` returns true.
    /// `accepts` must not start another search.
    pub(in crate::scheduler) fn first_fit(
        &self,
        open: &[u64],
        requests: &[(Resource, i64)],
        mut accepts: impl FnMut(NodeId) -> bool,
    ) -> Option<NodeId> {
        let mut cache = self.peaks.borrow_mut();
        for (block, word) in open.iter().enumerate().filter(|(_, word)| **word != 0) {
            let peaks = &cache.amounts[block * self.width..][..self.width];
            if requests.iter().any(|(resource, amount)| *amount > peaks[resource.0 as usize]) {
                continue;
            }
            let mut rest = if word.count_ones() > FEW_NODES { self.narrow(block, *word, requests) } else { *word };
            while rest != 0 {
                let node = NodeId::from_index(block * BLOCK + rest.trailing_zeros() as usize);
                if self.fits(node, requests) && accepts(node) {
                    return Some(node);
                }
                rest &= rest - 1;
            }
            cache.refresh(block, &self.amounts, self.width);
        }
        None
    }
}

impl Peaks {
    fn refresh(&mut self, block: usize, free_by_node: &[i64], width: usize) {
        if std::mem::replace(&mut self.is_exact[block], true) {
            return;
        }
        let nodes = free_by_node[block * BLOCK * width..].chunks_exact(width).take(BLOCK);
        let peaks = &mut self.amounts[block * width..][..width];
        peaks.fill(i64::MIN);
        for free in nodes {
            peaks.iter_mut().zip(free).for_each(|(peak, free)| *peak = (*peak).max(*free));
        }
    }
}

#[cfg(test)]
mod tests;
