//! Admin requests whose answers come page by page.
//!
//! Owns: the `limit` and `after` parameters, joining pages, the warning about missing groups.
//! Does not: choose or lay out rows.
//! Invariants: only a page without `next` ends a list; an empty page does not.
//! Limits: ADMIN_PAGE_ROWS rows per request.

use quorate_api::{PurgedPage, RetainedDeletedPage, RetainedPage, SessionPage, SubscriptionPage};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::exit::Outcome;
use crate::http::{self, Method};
use crate::limits::ADMIN_PAGE_ROWS;
use crate::operator::{Query, warn_incomplete};
use crate::output::{self, Output};

/// One page of an answer.
pub trait Page: Default + Serialize + DeserializeOwned {
    /// The `after` of the next request; `None` on the last page.
    fn next(&self) -> Option<&str>;

    /// The number of rows listed or deleted.
    fn rows(&self) -> u64;

    /// The groups of which no replica answered.
    fn missing_groups(&self) -> &[u32];

    /// The rows of both pages, with all other fields from the later one.
    fn followed_by(self, later: Self) -> Self;
}

/// A request that is repeated until the last page or the row limit.
pub struct Pages<'a> {
    method: Method,
    admin: &'a str,
    query: Query,
    after: Option<String>,
    rows_left: u64,
}

impl<'a> Pages<'a> {
    /// All pages of `query`.
    pub fn new(method: Method, admin: &'a str, query: Query) -> Self {
        Pages { method, admin, query, after: None, rows_left: u64::MAX }
    }

    /// Applies `--after` and `--limit`; a limit of 0 means all rows.
    pub fn range(self, after: Option<String>, limit: usize) -> Self {
        Pages { after, rows_left: if limit == 0 { u64::MAX } else { limit as u64 }, ..self }
    }

    /// Passes each page to `visit` as it arrives.
    pub async fn for_each<P: Page>(mut self, mut visit: impl FnMut(P)) -> Outcome {
        loop {
            let page: P = http::ask(self.method, self.admin, self.request().as_str(), None).await?;
            if !self.advance(&page) {
                warn_incomplete(page.missing_groups(), true);
                visit(page);
                return Ok(());
            }
            visit(page);
        }
    }

    /// Joins all pages into one.
    pub async fn collect<P: Page>(self) -> Outcome<P> {
        let mut all = P::default();
        self.for_each(|page| all = std::mem::take(&mut all).followed_by(page)).await?;
        Ok(all)
    }

    /// The joined pages as JSON or as a table. With a table, standard error says how to get the remaining rows.
    pub async fn render<P: Page>(self, output: Output, table: impl Fn(&P) -> String) -> Outcome<String> {
        let all: P = self.collect().await?;
        if output == Output::Json {
            return Ok(output::json(&all)?);
        }
        if let Some(next) = all.next() {
            eprintln!("there may be more: --after {next:?}, or --limit 0 for all");
        }
        Ok(table(&all))
    }

    fn request(&self) -> Query {
        let limit = self.rows_left.min(ADMIN_PAGE_ROWS);
        self.query.clone().with("limit", Some(limit)).with("after", self.after.as_deref())
    }

    /// Moves past `page`; true if another request is due.
    fn advance(&mut self, page: &impl Page) -> bool {
        self.after = page.next().map(str::to_owned);
        self.rows_left = self.rows_left.saturating_sub(page.rows());
        self.after.is_some() && self.rows_left > 0
    }
}

impl Page for SessionPage {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn rows(&self) -> u64 {
        self.sessions.len() as u64
    }

    fn missing_groups(&self) -> &[u32] {
        &self.missing_partitions
    }

    fn followed_by(mut self, later: Self) -> Self {
        self.sessions.extend(later.sessions);
        Self { sessions: self.sessions, ..later }
    }
}

impl Page for SubscriptionPage {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn rows(&self) -> u64 {
        self.subscriptions.len() as u64
    }

    fn missing_groups(&self) -> &[u32] {
        &self.incomplete_groups
    }

    fn followed_by(mut self, later: Self) -> Self {
        self.subscriptions.extend(later.subscriptions);
        Self { subscriptions: self.subscriptions, ..later }
    }
}

impl Page for RetainedPage {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn rows(&self) -> u64 {
        self.messages.len() as u64
    }

    fn missing_groups(&self) -> &[u32] {
        &self.incomplete_groups
    }

    fn followed_by(mut self, later: Self) -> Self {
        self.messages.extend(later.messages);
        Self { messages: self.messages, ..later }
    }
}

impl Page for PurgedPage {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn rows(&self) -> u64 {
        self.ended
    }

    fn missing_groups(&self) -> &[u32] {
        &self.missing_partitions
    }

    fn followed_by(self, later: Self) -> Self {
        Self { ended: self.ended + later.ended, ..later }
    }
}

impl Page for RetainedDeletedPage {
    fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    fn rows(&self) -> u64 {
        self.deleted
    }

    fn missing_groups(&self) -> &[u32] {
        &self.incomplete_groups
    }

    fn followed_by(self, later: Self) -> Self {
        Self { deleted: self.deleted + later.deleted, ..later }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(ended: u64, next: Option<&str>) -> PurgedPage {
        PurgedPage { ended, next: next.map(str::to_owned), ..PurgedPage::default() }
    }

    #[test]
    fn last_request_asks_only_for_the_rows_left() {
        let mut pages = Pages::new(Method::Get, "", Query::new("/x")).range(Some("a".to_owned()), 1200);
        assert_eq!(pages.request().as_str(), "/x?limit=1000&after=a");
        assert!(pages.advance(&page(1000, Some("b"))));
        assert_eq!(pages.request().as_str(), "/x?limit=200&after=b");
        assert!(!pages.advance(&page(200, Some("c"))));
    }

    #[test]
    fn list_without_a_limit_continues_past_an_empty_page() {
        let mut pages = Pages::new(Method::Get, "", Query::new("/x")).range(None, 0);
        assert!(pages.advance(&page(0, Some("a"))));
        assert!(!pages.advance(&page(5, None)));
    }
}
