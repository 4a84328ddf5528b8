//! Applies an entry whose context is a [`Step`], alike in every kind of group.
//!
//! Owns: which steps a group takes, and in which mode. Does not: know what a state holds.
//! Invariants: a step that is stale, repeated or behind a gap counts as an entry without data.

use bytes::Bytes;

use super::fill::{Arrived, FillPiece};
use super::trail::Trail;
use super::{MirrorEpoch, Mode, Progress, Reign, Start, Step, Turn};
use crate::effect::Effect;
use crate::field::Field;
use crate::group_state::{Apply, apply_batch, apply_entry};
use crate::ids::{FillId, LogIndex, SiteTerm};

/// What a group's own kind does for sites.
pub(crate) trait Follow: Apply {
    /// Applies an entry of the other site. Its effects are that site's business, unless they change what nodes here hold.
    fn follow(&mut self, position: LogIndex, data: &Bytes, opening: &Bytes, effects: &mut Vec<Effect>);
    /// Whether the site may begin or end this reign, as far as this group knows.
    fn allows(&self, term: SiteTerm, turn: Turn) -> bool;
    /// This site has written the last entry of its reign.
    fn yielded(&mut self, effects: &mut Vec<Effect>);
    /// A fill begins: drops what the fill replaces, and sees to it that the next checkpoint does too.
    fn clear(&mut self);
    /// Takes the state that has arrived, and returns its trail. `None` leaves the group as it is.
    fn adopt(&mut self, arrived: &Arrived, effects: &mut Vec<Effect>) -> Option<Trail>;
}

pub(crate) fn apply_step(
    machine: &mut impl Follow,
    index: LogIndex,
    (step, data): (Step, &Bytes),
    effects: &mut Vec<Effect>,
) {
    let state = machine.group_state();
    if index <= state.applied {
        return;
    }
    let known = state.trail.as_ref().map(|trail| trail.progress);
    if !is_next(known, &step) || matches!(step, Step::Turn { term, turn } if !machine.allows(term, turn)) {
        return apply_entry(machine, index, &Bytes::new(), effects);
    }
    let state = machine.group_state();
    let before = std::mem::replace(&mut state.applied, index);
    state.moved = true;
    let trail = state.trail.get_or_insert_with(|| Box::new(Trail::own(before)));
    match step {
        Step::Turn { term, turn } => {
            turn_reign(&mut trail.progress, term, turn);
            trail.progress.mode = if turn == Turn::Yield { Mode::Following } else { Mode::Writing };
            let position = trail.advance(index, data);
            apply_batch(machine, position, data, effects);
            if turn == Turn::Yield {
                machine.yielded(effects);
            }
            effects.push(Effect::Turned);
        }
        Step::Follow { term, turn, opening, .. } => {
            turn.into_iter().for_each(|turn| turn_reign(&mut trail.progress, term, turn));
            let position = trail.advance(index, data);
            machine.follow(position, data, &opening, effects);
            machine.sweep_places();
        }
        Step::Fill { fill, number } => apply_piece(machine, index, (fill, number), data, effects),
    }
}

/// Whether a group that has come so far takes this step.
fn is_next(known: Option<Progress>, step: &Step) -> bool {
    let Progress { mode, fill: last_fill, reign, position: last, .. } =
        known.unwrap_or(Trail::blank().progress);
    match *step {
        Step::Turn { term, turn: Turn::Take(_) } => term > reign.term,
        Step::Turn { term, turn: Turn::Yield } => {
            known.is_some() && mode == Mode::Writing && term == reign.term
        }
        Step::Follow { position, term, turn, .. } => {
            mode == Mode::Following && position.0 == last.0 + 1 && reign.is_continued_by(term, turn)
        }
        Step::Fill { fill, number: 0 } => fill > last_fill,
        Step::Fill { fill, number } => fill == last_fill && mode == Mode::Filling(number),
    }
}

fn turn_reign(progress: &mut Progress, term: SiteTerm, turn: Turn) {
    if matches!(turn, Turn::Take(Start::First | Start::Unplanned)) {
        progress.mirror = MirrorEpoch::default();
    }
    progress.reign = match turn {
        Turn::Take(start) => {
            Reign { term, start, parent: progress.reign.term, cut: progress.position, ended: false }
        }
        Turn::Yield => Reign { ended: true, ..progress.reign },
    };
}

fn apply_piece(
    machine: &mut impl Follow,
    index: LogIndex,
    (fill, number): (FillId, u64),
    data: &Bytes,
    effects: &mut Vec<Effect>,
) {
    if number == 0 {
        let reign =
            machine.group_state().trail.as_ref().map(|trail| trail.progress.reign).unwrap_or_default();
        machine.clear();
        let progress = Progress { fill, reign, ..Trail::blank().progress };
        machine.group_state().trail = Some(Box::new(Trail { progress, ..Trail::blank() }));
        effects.push(Effect::Turned);
    }
    let Some(trail) = machine.group_state().trail.as_mut() else { return };
    trail.progress.mode = Mode::Filling(number + 1);
    match FillPiece::of_bytes(data) {
        Ok(FillPiece::Bodies(bodies)) => trail.arrived.add_bodies(index, &bodies),
        Ok(FillPiece::Records(records)) => trail.arrived.records.extend(records),
        Ok(FillPiece::End) => {
            let arrived = trail.arrived.clone();
            if let Some(mut trail) = machine.adopt(&arrived, effects) {
                (trail.progress.mode, trail.progress.fill) = (Mode::Following, fill);
                machine.group_state().trail = Some(Box::new(trail));
            }
        }
        // No piece follows this number, so the fill is never complete.
        Err(_) => trail.progress.mode = Mode::Filling(u64::MAX),
    }
}
