//! Lets a table continue in a new history, after its cluster was restored.
//!
//! Owns: the position at which the new history begins. Does not: decide to adopt; a test restore must never write into the real table.
//! Invariants: what the old and the new history share and the table has is not written again; nothing else is skipped.

use super::session::Session;
use crate::database::{Database, Progress, Trouble};
use crate::position::{History, Position};

/// Where a history was cut for the next one to begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cut {
    /// The earlier history.
    pub history: History,
    /// The last entry of the session's partition that the next history has too.
    pub index: u64,
    /// Only promotions lead from it to the present history.
    pub is_switched: bool,
}

/// Adds the session's history to the flow's positions, and gives its row. `ancestors` are all earlier histories, the parent first.
/// Adopting again changes nothing.
///
/// # Errors
/// The database's trouble.
pub async fn adopt(
    database: &mut impl Database,
    session: Session,
    ancestors: &[Cut],
) -> Result<Progress, Trouble> {
    let Session { history, partition, .. } = session;
    let stored = database.progress().await?;
    let position = shared(&stored, ancestors);
    // A restored cluster gives the same origins to other messages. A promoted site has a higher term.
    let is_switched =
        |row: &&Progress| ancestors.iter().any(|cut| cut.is_switched && cut.history == row.history);
    let origins = stored.iter().filter(is_switched).flat_map(|row| row.origins.iter()).collect();
    // Epochs after the cut are given again too, so the row must not know one.
    database.add_progress(&Progress { history, partition, epoch: 0, position, messages: 0, origins }).await?;
    let adopted = database.progress().await?.into_iter().find(|row| row.history == history);
    adopted.ok_or_else(|| Trouble::Passing("the flow's position was deleted while it was adopted".to_owned()))
}

/// The last position that the table has of what the ancestors passed on.
pub fn shared(stored: &[Progress], ancestors: &[Cut]) -> Position {
    let mut inherited = Position::end_of(u64::MAX);
    let written = ancestors.iter().filter_map(|cut| {
        inherited = inherited.min(Position::end_of(cut.index));
        stored.iter().find(|row| row.history == cut.history).map(|row| row.position.min(inherited))
    });
    written.max().unwrap_or(Position::START)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::origin::Origins;

    #[test]
    fn new_history_begins_behind_what_the_table_has_of_its_ancestors() {
        let at = |index| Position { index, offset: 7 };
        let row = |history, index| Progress {
            history: History(history),
            partition: 1,
            epoch: 1,
            position: at(index),
            messages: 0,
            origins: Origins::default(),
        };
        let cut = |history, index| Cut { history: History(history), index, is_switched: false };
        for (stored, ancestors, expected) in [
            (vec![row(1, 30)], vec![cut(1, 50)], at(30)),
            (vec![row(1, 50)], vec![cut(1, 50)], at(50)),
            (vec![row(1, 80)], vec![cut(1, 50)], Position::end_of(50)),
            // Restored twice, and not adopted in between.
            (vec![row(1, 80)], vec![cut(2, 90), cut(1, 50)], Position::end_of(50)),
            (vec![row(1, 80), row(2, 70)], vec![cut(2, 90), cut(1, 50)], at(70)),
            // The first cluster went on writing after the second was adopted.
            (vec![row(1, 80), row(2, 30)], vec![cut(2, 90), cut(1, 50)], Position::end_of(50)),
            (vec![row(1, 80)], vec![], Position::START),
        ] {
            assert_eq!(shared(&stored, &ancestors), expected, "{stored:?} {ancestors:?}");
        }
    }
}
