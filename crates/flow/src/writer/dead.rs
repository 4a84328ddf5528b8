//! Tries dead letters again, after the mapping or the table was corrected.
//!
//! Owns: the transaction that turns letters into rows. Does not: touch the flow's position, so it may run beside the writer.
//! Invariants: a letter is deleted exactly when its row is written, also if two operators retry at once.
//! Limits: `RETRIED_LETTERS_MAX` in one transaction.

use super::rows::{self, Fate};
use crate::database::{Database, Trouble};
use crate::definition::TableFlow;
use crate::limits::RETRIED_LETTERS_MAX;
use crate::message::Message;

/// Which letters to try.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Retry {
    /// Those with a higher id.
    pub after: i64,
    /// Allows it for a flow with a key, where the row of an old letter replaces a newer one.
    pub replaces_newer: bool,
}

/// What one transaction made of the letters.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Retried {
    /// Letters that are rows now.
    pub rows: usize,
    /// Letters that stay, by id, with the reason as it is now.
    pub remaining: Vec<(i64, String)>,
    /// Where to go on; `None` when there were no more.
    pub next: Option<Retry>,
}

/// Tries the next dead letters, oldest first.
///
/// # Errors
/// The database's trouble, after which the connection is not used again. Repeating the call is safe.
pub async fn retry_dead(
    database: &mut impl Database,
    flow: &TableFlow,
    retry: Retry,
) -> Result<Retried, Trouble> {
    let table = flow.table();
    if !table.key.is_empty() && !retry.replaces_newer {
        let why = "the flow has a key, so an old message would replace a newer row; allow that, or drop the letters";
        return Err(Trouble::Lasting(why.to_owned()));
    }
    let letters = database.read_dead(retry.after, RETRIED_LETTERS_MAX).await?;
    let Some(last) = letters.last() else { return Ok(Retried::default()) };
    let messages: Vec<&Message> = letters.iter().map(|stored| &stored.letter.message).collect();
    database.begin().await?;
    let fates = rows::write(database, &table, &flow.mapping, &messages, usize::MAX).await?;
    let (mut written, mut remaining) = (Vec::new(), Vec::new());
    for (stored, fate) in letters.iter().zip(fates) {
        match fate {
            Fate::Row | Fate::Repeated => written.push(stored.id),
            Fate::Dead(reason) => remaining.push((stored.id, reason)),
            Fate::LeftOut => remaining.push((stored.id, "a condition of the flow leaves it out".to_owned())),
        }
    }
    if !written.is_empty() && database.delete_dead(&written).await? != written.len() as u64 {
        return Err(Trouble::Passing(
            "somebody else is retrying or dropping these letters; try again".to_owned(),
        ));
    }
    database.commit().await?;
    Ok(Retried { rows: written.len(), remaining, next: Some(Retry { after: last.id, ..retry }) })
}
