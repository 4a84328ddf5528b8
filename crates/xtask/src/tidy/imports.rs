//! The import graph: which file of a crate uses items that another file of the same crate defines.
//!
//! Owns: finding paths in production code and resolving them through `use`, re-exports and globs.
//! Does not: know types, so a method call is not an import; expand macros; follow paths into other crates.
//! Invariants: an import points to the file that defines the item, not to a file that re-exports it. Declaring or
//! re-exporting a child module is not an import; using one of its items is.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{Source, is_word};

/// Longest chain of re-exports that is followed. It ends the search when two `use` lines refer to each other.
const REEXPORTS_MAX: usize = 8;

/// One file's use of an item in another file.
#[derive(Debug)]
pub struct Import<'a> {
    /// The importing file.
    pub from: &'a str,
    /// Line in that file.
    pub line: usize,
    /// The file that defines the item.
    pub to: &'a str,
    /// Name of the item.
    pub item: &'a str,
    /// The item is a type, and the importing file adds methods to it with an inherent `impl`.
    pub extends: bool,
}

/// Segments of a path, or of a module's place below the crate root.
type Segments<'a> = Vec<&'a str>;

#[derive(Clone, Copy, PartialEq)]
enum Role {
    Use,
    Reexport,
    Inline,
    InherentImpl,
}

/// A path as it is written.
struct Mention<'a> {
    path: Segments<'a>,
    line: usize,
    role: Role,
}

/// A file, or a `mod name { … }` inside one.
#[derive(Default)]
struct Module<'a> {
    file: &'a str,
    defined: BTreeSet<&'a str>,
    bound: BTreeMap<&'a str, Segments<'a>>,
    globs: Vec<Segments<'a>>,
    mentions: Vec<Mention<'a>>,
}

/// The end of a path: a module, or an item in it.
struct Target<'a> {
    module: Segments<'a>,
    is_item: bool,
}

#[derive(Default)]
struct Modules<'a>(BTreeMap<Segments<'a>, Module<'a>>);

/// All imports between the files of `crates/{folder}/src`.
pub fn of_crate<'a>(sources: &'a [Source], folder: &str) -> Vec<Import<'a>> {
    let prefix = format!("crates/{folder}/src/");
    let has_library = sources.iter().any(|source| source.path.strip_prefix(&prefix) == Some("lib.rs"));
    let mut modules = Modules::default();
    for source in sources {
        // A binary beside a library is a crate of its own.
        if source.path.strip_prefix(&prefix).is_some_and(|file| !has_library || file != "main.rs") {
            modules.read(source);
        }
    }
    let mentions = modules.0.iter().flat_map(|(place, module)| {
        module.mentions.iter().filter_map(|mention| modules.import(place, module.file, mention))
    });
    mentions.collect()
}

/// The module of a file: `crates/x/src/a/b.rs` and `crates/x/src/a/b/mod.rs` are both `a::b`.
pub fn module_of(file: &str) -> Vec<&str> {
    let inside = file.split_once("/src/").map_or(file, |(_, inside)| inside);
    match inside.trim_end_matches(".rs") {
        "lib" | "main" => Vec::new(),
        stem => stem.trim_end_matches("/mod").split('/').collect(),
    }
}

impl<'a> Modules<'a> {
    fn read(&mut self, source: &'a Source) {
        let mut tokens = Tokens::new(source);
        let mut place = module_of(&source.path);
        // One entry for each open brace: true if it opened a module.
        let mut braces = Vec::new();
        while let Some(token) = tokens.peek() {
            let module = self.0.entry(place.clone()).or_default();
            module.file = &source.path;
            let (before, line) = (tokens.back(1), token.line);
            match token.text {
                "{" => {
                    let opens_module = tokens.back(2) == "mod";
                    place.extend(opens_module.then_some(before));
                    braces.push(opens_module);
                }
                "}" => {
                    let closes_module = braces.pop() == Some(true);
                    place.truncate(place.len() - usize::from(closes_module));
                }
                _ if token.test => {}
                "use" => {
                    tokens.at += 1;
                    let role = if matches!(before, "pub" | ")") { Role::Reexport } else { Role::Use };
                    module.read_use(&mut tokens, Vec::new(), role);
                    continue;
                }
                "impl" if matches!(before, "" | "{" | "}" | ";" | "]") => {
                    let path = tokens.inherent_impl();
                    module.mentions.extend(path.map(|path| Mention { path, line, role: Role::InherentImpl }));
                }
                name if matches!(before, "struct" | "enum" | "trait" | "type" | "fn") => {
                    module.defined.insert(name);
                }
                name if matches!(before, "const" | "static") && tokens.ahead(1) == ":" => {
                    module.defined.insert(name);
                }
                // A field, method, parameter or module declaration is not a path.
                _ if matches!(before, "." | "::" | "mod") || tokens.ahead(1) == ":" => {}
                word if word.starts_with(is_word) => {
                    module.mentions.push(Mention { path: tokens.path(), line, role: Role::Inline });
                    continue;
                }
                _ => {}
            }
            tokens.at += 1;
        }
    }

    fn import(&self, place: &[&'a str], from: &'a str, mention: &Mention<'a>) -> Option<Import<'a>> {
        let target = self.resolve(place, &mention.path, true, REEXPORTS_MAX)?;
        let reexports_child = mention.role == Role::Reexport && target.module.starts_with(place);
        let to = self.0.get(&target.module)?.file;
        let (item, extends) = (*mention.path.last()?, mention.role == Role::InherentImpl);
        // Naming a module imports nothing yet: the paths that go through the name do.
        (target.is_item && !reexports_child && to != from).then_some(Import {
            from,
            line: mention.line,
            to,
            item,
            extends,
        })
    }

    /// Follows a path written in the module `place`; `None` if it leaves the crate or is a local name. A module and a
    /// function may share a name: `as_item` prefers the function in the last segment.
    fn resolve(&self, place: &[&'a str], path: &[&'a str], as_item: bool, hops: usize) -> Option<Target<'a>> {
        let mut target = Target { module: place.to_vec(), is_item: false };
        for (index, name) in path.iter().enumerate() {
            match *name {
                _ if target.is_item => break,
                "crate" => target.module.clear(),
                "super" => target.module.truncate(target.module.len().checked_sub(1)?),
                "self" => {}
                name => match self.look_up(&target.module, name, as_item && index + 1 == path.len(), hops) {
                    Some(found) => target = found,
                    None if index == 0 || self.0.get(&target.module)?.bound.contains_key(name) => {
                        return None;
                    }
                    // A macro defines the item.
                    None => target.is_item = true,
                },
            }
        }
        Some(target)
    }

    fn look_up(&self, place: &[&'a str], name: &'a str, as_item: bool, hops: usize) -> Option<Target<'a>> {
        let (module, hops) = (self.0.get(place)?, hops.checked_sub(1)?);
        let child = [place, &[name]].concat();
        let child = self.0.contains_key(&child).then_some(Target { module: child, is_item: false });
        if child.is_some() && !as_item {
            return child;
        }
        if let Some(path) = module.bound.get(name) {
            return self.resolve(place, path, as_item, hops);
        }
        let defined = module.defined.contains(name).then(|| Target { module: place.to_vec(), is_item: true });
        child.or(defined).or_else(|| {
            module.globs.iter().filter(|glob| glob.first() != Some(&name)).find_map(|glob| {
                let source = self.resolve(place, glob, false, hops).filter(|source| !source.is_item)?;
                self.look_up(&source.module, name, as_item, hops)
            })
        })
    }
}

impl<'a> Module<'a> {
    /// Reads one use tree, such as `a::{self, b as c, d::*}`, whose paths start with `path`.
    fn read_use(&mut self, tokens: &mut Tokens<'a>, mut path: Segments<'a>, role: Role) {
        let line = tokens.peek().map_or(0, |token| token.line);
        path.extend(tokens.path().into_iter().filter(|name| *name != "self"));
        if tokens.take("{") {
            self.read_use(tokens, path.clone(), role);
            while tokens.take(",") && tokens.ahead(0) != "}" {
                self.read_use(tokens, path.clone(), role);
            }
            tokens.take("}");
            return;
        }
        if tokens.take("*") {
            self.globs.push(path.clone());
        } else {
            let name = if tokens.take("as") { tokens.path().pop() } else { path.last().copied() };
            self.bound.extend(name.map(|name| (name, path.clone())));
        }
        self.mentions.push(Mention { path, line, role });
    }
}

#[derive(Clone, Copy)]
struct Token<'a> {
    text: &'a str,
    line: usize,
    test: bool,
}

/// The words and punctuation of a file, with a reading position.
struct Tokens<'a> {
    all: Vec<Token<'a>>,
    at: usize,
}

impl<'a> Tokens<'a> {
    fn new(source: &'a Source) -> Self {
        let mut all = Vec::new();
        for (number, line) in source.numbered_lines() {
            let mut rest = line.code.trim_start();
            while let Some(first) = rest.chars().next() {
                let length = match rest.get(..2) {
                    _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                    Some("::" | ".." | "->") => 2,
                    _ => first.len_utf8(),
                };
                let (text, behind) = rest.split_at(length);
                all.push(Token { text, line: number, test: line.test });
                rest = behind.trim_start();
            }
        }
        Self { all, at: 0 }
    }

    fn peek(&self) -> Option<Token<'a>> {
        self.all.get(self.at).copied()
    }

    fn ahead(&self, count: usize) -> &'a str {
        self.all.get(self.at + count).map_or("", |token| token.text)
    }

    fn back(&self, count: usize) -> &'a str {
        self.at.checked_sub(count).and_then(|at| self.all.get(at)).map_or("", |token| token.text)
    }

    fn take(&mut self, text: &str) -> bool {
        let found = self.ahead(0) == text;
        self.at += usize::from(found);
        found
    }

    fn path(&mut self) -> Segments<'a> {
        let mut path = Vec::new();
        while self.ahead(0).starts_with(is_word) {
            path.push(self.ahead(0));
            self.at += 1;
            if !self.take("::") {
                break;
            }
        }
        path
    }

    /// The type of the `impl` at the reading position, unless it implements a trait.
    fn inherent_impl(&self) -> Option<Segments<'a>> {
        let mut path = Vec::new();
        let mut generics = 0usize;
        for token in self.all.iter().skip(self.at + 1) {
            match token.text {
                "<" => generics += 1,
                ">" => generics = generics.saturating_sub(1),
                _ if generics > 0 => {}
                "for" => return None,
                "{" | "where" => break,
                "::" => {}
                name => path.push(name),
            }
        }
        Some(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::testing::server_sources;

    /// Asserts which files `a/user.rs` imports when it holds `code`.
    fn check(code: &str, expected: &[&str]) {
        let sources = server_sources(&[
            ("lib.rs", "mod a; mod b; mod run; pub use run::run; pub use bytes::Bytes;"),
            ("run.rs", "pub fn run() {}"),
            ("a.rs", "mod user; use crate::b::Deep; pub struct A;"),
            ("a/user.rs", code),
            ("a/user/child.rs", "pub struct Child;"),
            ("b/mod.rs", "pub use self::deep::{Deep, Deep as Alias}; pub use all::*; pub const B: u8 = 1;"),
            ("b/deep.rs", "pub struct Deep; id!(FromMacro);"),
            ("b/all.rs", "pub enum Any { One }"),
        ]);
        let imports = of_crate(&sources, "server");
        let own = imports.iter().filter(|import| import.from.ends_with("user.rs"));
        let files: BTreeSet<_> =
            own.map(|import| import.to.trim_start_matches("crates/server/src/")).collect();
        assert_eq!(Vec::from_iter(files), expected, "{code}");
    }

    #[test]
    fn every_form_of_path_is_an_import() {
        check("use super::A;", &["a.rs"]);
        check("use super::super::b::B as C;", &["b/mod.rs"]);
        check("use crate::{\n a::A,\n b::{deep::Deep, B},\n};", &["a.rs", "b/deep.rs", "b/mod.rs"]);
        check("fn f() { for _ in 0..crate::b::B {} }", &["b/mod.rs"]);
        check("fn f(a: &'static super::A) {}", &["a.rs"]);
        check("use crate::b::{self as c}; fn f(x: c::deep::FromMacro) {}", &["b/deep.rs"]);
        check("mod inner { use super::super::A; } use super::super::b::B;", &["a.rs", "b/mod.rs"]);
        check("use super::*; fn f(a: A) {}", &["a.rs"]);
    }

    #[test]
    fn reexport_leads_to_the_defining_file() {
        check("use crate::b::Alias;", &["b/deep.rs"]);
        check("use super::Deep;", &["b/deep.rs"]);
        check("fn f() { crate::b::Any::One; }", &["b/all.rs"]);
        check("fn f() { crate::run() }", &["run.rs"]);
        check("pub use crate::b::Deep;", &["b/deep.rs"]);
        check("use crate::Bytes;", &[]);
    }

    #[test]
    fn child_is_imported_only_when_it_is_used() {
        check("mod child; pub(crate) use child::Child; fn f(child: u8) -> u8 { child }", &[]);
        check("mod child; pub use child::Child; fn f(x: Child) {}", &["a/user/child.rs"]);
    }

    #[test]
    fn tests_comments_strings_and_visibility_import_nothing() {
        check("#[cfg(test)]\nmod tests {\n use crate::a::A;\n}", &[]);
        check("/// [`crate::a::A`]\npub(in crate::a) const X: &str = \"crate::a::A\";", &[]);
        check("struct S {\n #[cfg(test)]\n a: super::A,\n b: crate::b::Deep,\n}", &["b/deep.rs"]);
    }
}
