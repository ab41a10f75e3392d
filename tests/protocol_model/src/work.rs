//! The writes of an entry, and how to recognise them in their targets.

use crate::id::Id;
use crate::setup::{Setup, TARGET_COUNT, content_left_by_write, is_undo, parent_of};
use crate::sink::ObservedTargetState;
use crate::state::State;

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub sink: u8,
    /// The target's content after the write.
    pub content: u8,
}

/// Returns an entry's writes, in order. An undo has one for each target that its parent changed.
pub fn writes_of(setup: &Setup, s: &State, slot: u8) -> impl Iterator<Item = Write> + Clone {
    let targets = setup.action_spec(slot).writes;
    let parent = if is_undo(slot) {
        s.coordinator.entries[parent_of(slot) as usize]
    } else {
        None
    };
    let undo = is_undo(slot);
    (0..targets.len()).filter_map(move |write| {
        let sink = targets[write];
        if !undo {
            return Some(Write {
                sink,
                content: content_left_by_write(slot, write as u8),
            });
        }
        let parent = parent?;
        let again = targets[..write].contains(&sink);
        let landed =
            (0..targets.len()).any(|w| targets[w] == sink && parent.landed & (1 << w) != 0);
        let before = parent.claim?.before[sink as usize];
        (landed && !again).then_some(Write {
            sink,
            content: before.content,
        })
    })
}

/// Returns the content that the original action's applied writes left in a target. The action's
/// receipt records this value.
#[must_use]
pub fn content_after_parent_writes(setup: &Setup, s: &State, parent: u8, sink: u8) -> Option<u8> {
    let landed = s.coordinator.entries[parent as usize]?.landed;
    let targets = setup.action_spec(parent).writes;
    (0..targets.len() as u8)
        .rev()
        .find(|w| targets[*w as usize] == sink && landed & (1 << w) != 0)
        .map(|w| content_left_by_write(parent, w))
}

/// Which of an entry's writes are visible in its targets.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct WriteEvidence {
    /// Bitmask of the writes that took effect.
    pub landed: u8,
    /// True if a write was recognised only by the target's content.
    pub by_content: bool,
    /// The first write that was not found.
    pub missing: Option<u8>,
}

/// Reads all targets of an entry. A write took effect if its target has the entry's action id or
/// the written content.
#[must_use]
pub fn read_targets(setup: &Setup, s: &State, id: Id) -> WriteEvidence {
    let mut seen = WriteEvidence {
        landed: 0,
        by_content: false,
        missing: None,
    };
    let writes = writes_of(setup, s, id.slot);
    for (index, write) in writes.clone().enumerate() {
        let target = s.sinks[write.sink as usize];
        let stamped = target
            .stamp
            .is_some_and(|stamp| stamp.is_indistinguishable_from(id, setup.rules));
        // With several writes to one target, the action id proves only the first one. The last one
        // must be visible in the content.
        let follows = writes.clone().take(index).any(|w| w.sink == write.sink);
        let last = writes.clone().filter(|w| w.sink == write.sink).last();
        if last.is_some_and(|w| target.content == w.content) || (stamped && !follows) {
            seen.landed |= 1 << index;
            seen.by_content |= !stamped;
        } else if seen.missing.is_none() {
            seen.missing = Some(index as u8);
        }
    }
    seen
}

/// Returns true if the target's generation is unchanged since it was read.
#[must_use]
pub fn unchanged_since(s: &State, sink: u8, before: &[ObservedTargetState; TARGET_COUNT]) -> bool {
    s.sinks[sink as usize].generation == before[sink as usize].generation
}
