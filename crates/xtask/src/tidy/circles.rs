//! No import circles between the files of a crate.
//!
//! Owns: the list of crates that the rule covers, and the treatment of a type whose methods span several files.
//! Does not: resolve paths; `imports` does.
//! Invariants: a method call needs no import, so a type is assumed to depend on every file that adds methods to it. A
//! child module that does so counts as part of its parent, with all its imports. Any other such file closes a circle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::finding::Finding;
use super::imports::{self, Import, module_of};
use super::source::Source;

/// Crates that still have circles. All others, including new ones, must be free of them.
const EXEMPT: &[&str] = &["api", "codec", "connection", "faults", "node", "sim", "state", "storage"];

/// For each file, the files that it imports, each with the first import as evidence.
type Graph<'a> = BTreeMap<&'a str, BTreeMap<&'a str, &'a Import<'a>>>;

/// Reports shortest circles, enough of them to name every file that is part of one.
pub fn check(sources: &[Source]) -> Vec<Finding> {
    let crates: BTreeSet<&str> = sources.iter().filter_map(Source::crate_folder).collect();
    let covered = crates.into_iter().filter(|folder| !EXEMPT.contains(folder));
    covered.flat_map(|folder| check_crate(&imports::of_crate(sources, folder))).collect()
}

fn check_crate<'a>(imports: &'a [Import<'a>]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut parents = BTreeMap::new();
    for import in imports.iter().filter(|import| import.extends) {
        if module_of(import.from).starts_with(&module_of(import.to)) {
            parents.insert(import.from, import.to);
        } else {
            let message = format!("move the methods of {} into {} or a child of it", import.item, import.to);
            findings.push(Finding::new(import.from, import.line, "circle", message));
        }
    }
    let whole = |mut file: &'a str| {
        while let Some(parent) = parents.get(file) {
            file = parent;
        }
        file
    };
    let mut graph = Graph::new();
    for import in imports.iter().filter(|import| whole(import.from) != whole(import.to)) {
        graph.entry(whole(import.from)).or_default().entry(whole(import.to)).or_insert(import);
    }
    let mut reported = BTreeSet::new();
    for file in graph.keys() {
        if !reported.contains(file)
            && let Some(circle) = shortest_circle(&graph, file)
            && let Some(first) = circle.first()
        {
            reported.extend(circle.iter().map(|import| whole(import.from)));
            let steps: Vec<String> = circle.iter().copied().map(describe).collect();
            findings.push(Finding::new(first.from, first.line, "circle", steps.join("; ")));
        }
    }
    findings
}

/// Searches breadth first for a way from `start` back to itself.
fn shortest_circle<'a>(graph: &Graph<'a>, start: &'a str) -> Option<Vec<&'a Import<'a>>> {
    let mut seen = BTreeSet::new();
    let mut queue = VecDeque::from([(start, Vec::new())]);
    while let Some((file, way)) = queue.pop_front() {
        for (next, import) in graph.get(file).into_iter().flatten().filter(|(next, _)| seen.insert(**next)) {
            let way = [way.as_slice(), &[*import]].concat();
            if *next == start {
                return Some(way);
            }
            queue.push_back((next, way));
        }
    }
    None
}

fn describe(import: &Import<'_>) -> String {
    let [from, to] = [import.from, import.to].map(|file| file.split("/src/").last().unwrap_or(file));
    format!("{from}:{} uses {} from {to}", import.line, import.item)
}

#[cfg(test)]
mod tests {
    use crate::tidy::testing::{assert_messages, server_sources};

    fn check(files: &[(&str, &str)], expected: &[&str]) {
        let files = [files, &[("lib.rs", "mod a;")]].concat();
        assert_messages(&super::check(&server_sources(&files)), expected);
    }

    #[test]
    fn circle_is_reported_once_with_every_step() {
        let (a, b) = (("a.rs", "use crate::b::B;"), ("b.rs", "\nuse crate::c::C;"));
        check(&[a, b, ("c.rs", "struct C;"), ("d.rs", "use crate::{a::A, c::C};")], &[]);
        check(
            &[a, b, ("c.rs", "struct C(crate::a::A);")],
            &["a.rs:1 uses B from b.rs; b.rs:2 uses C from c.rs; c.rs:1 uses A from a.rs"],
        );
    }

    #[test]
    fn parent_and_child_that_use_each_other_are_a_circle() {
        let child = ("a/b.rs", "use super::A; impl Drop for A {}");
        check(&[("a.rs", "mod b; pub use b::B;"), child], &[]);
        check(&[("a.rs", "mod b; struct A(b::B);"), child], &["a/b.rs:1 uses A from a.rs"]);
    }

    #[test]
    fn child_that_adds_methods_is_part_of_its_parent() {
        let parent = ("a.rs", "mod b; struct A<T>(T, b::B);");
        let child = ("a/b.rs", "use super::A; impl<T: Fn() -> u8> A<T> { fn f(c: crate::c::C) {} }");
        check(&[parent, child, ("c.rs", "struct C;")], &[]);
        check(
            &[parent, child, ("c.rs", "use crate::a::A;")],
            &["a/b.rs:1 uses C from c.rs; c.rs:1 uses A from a.rs"],
        );
    }

    #[test]
    fn methods_added_from_outside_are_flagged() {
        check(&[("a.rs", "struct A;"), ("b.rs", "impl crate::a::A {}")], &["move the methods of A"]);
        check(&[("a.rs", "trait A {}"), ("b.rs", "fn f() -> impl crate::a::A {}")], &[]);
    }
}
