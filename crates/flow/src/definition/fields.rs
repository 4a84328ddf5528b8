//! Reads the values of a JSON document, and collects everything that is wrong with them.
//!
//! Owns: [`Fields`], [`Problem`] and the readers of single values. Does not: know what a flow is.
//! Invariants: a key that nobody asked for is a problem. A problem never quotes a value, which may be a secret.

use std::fmt;

use quorate_codec::{Text, TopicFilter};
use serde_json::{Map, Value};

use crate::definition::limits::{FLOW_FLOAT_DIGITS_MAX, FLOW_NAME_BYTES_MAX, FLOW_TEXT_BYTES_MAX};
use crate::map::number::{Exact, Number, Separator};
use crate::map::unfit::Cause;

/// Something wrong in a flow's document.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    /// The keys and array positions that lead to it. Empty for the flow as a whole, and for its name.
    pub path: Vec<String>,
    /// What is wrong, and what to do.
    pub message: String,
}

/// A value, or everything that is wrong with it.
pub type Read<T> = Result<T, Vec<Problem>>;

/// A table that is being read. Ask for every key that it may have, then call [`Fields::finish`].
pub struct Fields<'a> {
    table: Option<&'a Map<String, Value>>,
    known: Vec<&'static str>,
    problems: Vec<Problem>,
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, key) in self.path.iter().enumerate() {
            let behind = if index + 1 == self.path.len() { ": " } else { "." };
            write!(formatter, "{}{behind}", key.escape_debug())?;
        }
        formatter.write_str(&self.message)
    }
}

impl<'a> Fields<'a> {
    /// Starts to read a value that should be a table like `example`.
    pub fn of(value: &'a Value, example: &str) -> Fields<'a> {
        let table = value.as_object();
        let problems = if table.is_none() {
            mismatch("a table", value, &format!("write {example}"))
        } else {
            Vec::new()
        };
        Fields { table, known: Vec::new(), problems }
    }

    /// Whether the table has the key, whatever its value.
    pub fn has(&self, key: &str) -> bool {
        self.table.and_then(|table| table.get(key)).is_some_and(|value| !value.is_null())
    }

    /// The value of a key; `None` if it is absent, null or wrong.
    pub fn optional<T>(&mut self, key: &'static str, read: impl FnOnce(&'a Value) -> Read<T>) -> Option<T> {
        self.known.push(key);
        let value = self.table?.get(key).filter(|value| !value.is_null())?;
        read(value).map_err(|problems| self.note(&[key], problems)).ok()
    }

    /// As [`Fields::optional`], but an absent key is a problem.
    pub fn required<T>(
        &mut self,
        key: &'static str,
        example: &str,
        read: impl FnOnce(&'a Value) -> Read<T>,
    ) -> Option<T> {
        if self.table.is_some() && !self.has(key) {
            self.note(&[], problem(format!("`{key}` is missing"), format!("add `{key} = {example}`")));
        }
        self.optional(key, read)
    }

    /// Notes problems of the value at a path below this table.
    pub fn note(&mut self, path: &[&str], problems: Vec<Problem>) {
        self.problems.extend(path.iter().rev().fold(problems, |problems, key| under(key, problems)));
    }

    /// Ends the reading early, when a problem leaves open which keys the table may have.
    pub fn into_problems(self) -> Vec<Problem> {
        self.problems
    }

    /// Ends the reading. `value` may be `None` only if a problem was noted.
    pub fn finish<T>(mut self, value: Option<T>) -> Read<T> {
        for key in self.table.into_iter().flat_map(Map::keys) {
            if !self.known.contains(&key.as_str()) {
                self.note(&[key], problem("unknown key", suggest(key, "keys", &self.known)));
            }
        }
        value.filter(|_| self.problems.is_empty()).ok_or(self.problems)
    }
}

/// One problem of a value as a whole.
pub fn problem(what: impl fmt::Display, mend: impl fmt::Display) -> Vec<Problem> {
    vec![Problem { path: Vec::new(), message: format!("{what}; {mend}") }]
}

/// The problem that a part of the mapping found.
pub fn caused(cause: Cause) -> Vec<Problem> {
    problem(cause.what, cause.mend)
}

/// The problem of a value that has the wrong type.
pub fn mismatch(expected: &str, found: &Value, mend: &str) -> Vec<Problem> {
    let found = match found {
        Value::Null => "null",
        Value::Bool(_) => "true or false",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "a table",
    };
    problem(format!("expected {expected}, found {found}"), mend)
}

/// A string.
pub fn text(value: &Value) -> Read<&str> {
    bounded(value.as_str().ok_or_else(|| mismatch("a string", value, "put the value in double quotes"))?)
}

/// A string or a key that is fit to be stored and shown.
pub fn bounded(text: &str) -> Read<&str> {
    if text.len() > FLOW_TEXT_BYTES_MAX {
        Err(problem(format!("it is longer than {FLOW_TEXT_BYTES_MAX} bytes"), "shorten it"))
    } else if text.contains(char::is_control) {
        Err(problem("it contains a control character", "remove it"))
    } else {
        Ok(text)
    }
}

/// The name of a schema, a table or a column.
pub fn identifier(name: &str) -> Read<String> {
    if name.is_empty() || name.len() > FLOW_NAME_BYTES_MAX {
        Err(problem(format!("a name has 1 to {FLOW_NAME_BYTES_MAX} bytes"), "choose another"))
    } else if bounded(name)?.trim() != name {
        Err(problem("the name begins or ends with white space", "remove it"))
    } else if name.contains(['"', '[', ']', '`']) {
        Err(problem(
            "the name contains quotes or brackets",
            "write it without them: the flow quotes every name",
        ))
    } else {
        Ok(name.to_owned())
    }
}

/// A topic filter that is not shared.
pub fn filter_of(text: &str) -> Read<TopicFilter> {
    const MEND: &str = "write a topic filter such as \"plant/+/temp\"";
    let text = Text::parse(text).map_err(|error| problem(error, MEND))?;
    let filter = TopicFilter::new(text).map_err(|error| problem(error, MEND))?;
    if filter.is_shared() {
        let mend = "remove `$share/GROUP/`; for more throughput, divide the topics among several flows";
        return Err(problem("a shared subscription would not keep the order of messages", mend));
    }
    Ok(filter)
}

/// `true` or `false`.
pub fn flag(value: &Value) -> Read<bool> {
    value.as_bool().ok_or_else(|| mismatch("true or false", value, "write it without quotes"))
}

/// A whole number within bounds.
pub fn whole<T: TryFrom<u64> + Into<u64> + Copy>(least: T, most: T) -> impl Fn(&Value) -> Read<T> {
    move |value| {
        let (least, most) = (least.into(), most.into());
        let number = value.as_u64().filter(|number| (least..=most).contains(number));
        number.and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
            problem(format!("expected a whole number from {least} to {most}"), "write it without quotes")
        })
    }
}

/// A time in whole seconds, such as `"30s"` or `"7d"`, of at least a second and at most `most`.
pub fn seconds(most: &'static str) -> impl Fn(&Value) -> Read<u32> {
    move |value| {
        let parse = |text| with_unit(text, &[("s", 1), ("m", 60), ("h", 3600), ("d", 86_400)]);
        let given = value.as_str().and_then(parse).filter(|given| *given > 0 && Some(*given) <= parse(most));
        given.ok_or_else(|| {
            problem(
                format!("expected a time from 1s to {most}"),
                "write it as \"30s\", \"5m\", \"12h\" or \"7d\"",
            )
        })
    }
}

/// A size, such as `"256KiB"`, or a number of bytes.
pub fn size(value: &Value) -> Read<u32> {
    let units = [("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20)];
    let bytes = value.as_u64().and_then(|bytes| u32::try_from(bytes).ok());
    let bytes = bytes.or_else(|| with_unit(value.as_str()?, &units)).filter(|bytes| *bytes > 0);
    bytes.ok_or_else(|| problem("expected a size", "write it as \"500B\", \"256KiB\" or \"1MiB\""))
}

fn with_unit(text: &str, units: &[(&str, u32)]) -> Option<u32> {
    let (number, unit) = text.split_at(text.find(|character: char| !character.is_ascii_digit())?);
    let (_, factor) = units.iter().find(|(known, _)| *known == unit.trim_start())?;
    number.parse::<u32>().ok()?.checked_mul(*factor)
}

/// A number that the document's parser cannot have rounded.
pub fn number(value: &Value) -> Read<Exact> {
    let spelled = value.as_number().ok_or_else(|| mismatch("a number", value, "write it without quotes"))?;
    let exact = Number::parse(&spelled.to_string(), Separator::Point).map_err(caused)?.exact();
    if spelled.is_f64() && exact.significant_digits() > FLOW_FLOAT_DIGITS_MAX {
        let what = format!("a number of more than {FLOW_FLOAT_DIGITS_MAX} digits may have been rounded");
        return Err(problem(what, "use fewer digits, or put it in double quotes"));
    }
    Ok(exact)
}

/// One of these words.
pub fn word<T: Copy>(words: &[(&str, T)]) -> impl Fn(&Value) -> Read<T> {
    move |value| {
        let given = text(value)?;
        words.iter().find(|(word, _)| *word == given).map(|(_, meaning)| *meaning).ok_or_else(|| {
            let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
            problem("unknown value", suggest(given, "values", &all))
        })
    }
}

/// An array of at most `most` items, none of them twice, with the problems of all of them.
pub fn list<'a, T>(value: &'a Value, most: usize, item: impl Fn(&'a Value) -> Read<T>) -> Read<Vec<T>> {
    let items =
        value.as_array().ok_or_else(|| mismatch("an array", value, "put the values in square brackets"))?;
    at_most(most, items.len())?;
    gather(items.iter().enumerate().map(|(index, value)| {
        let is_repeat = items.iter().take(index).any(|earlier| earlier == value);
        let read =
            if is_repeat { Err(problem("the array has this twice", "remove one")) } else { item(value) };
        read.map_err(|problems| under(&index.to_string(), problems))
    }))
}

/// A table like `example` with at most `most` keys of the operator's choice, in the order of their bytes.
pub fn entries<'a, T>(
    value: &'a Value,
    most: usize,
    example: &str,
    entry: impl Fn(&'a str, &'a Value) -> Read<T>,
) -> Read<Vec<T>> {
    let table = value.as_object().ok_or_else(|| mismatch("a table", value, &format!("write {example}")))?;
    at_most(most, table.len())?;
    gather(table.iter().map(|(key, value)| entry(key, value).map_err(|problems| under(key, problems))))
}

/// Both values, or the problems of both.
pub fn both<A, B>(first: Read<A>, second: Read<B>) -> Read<(A, B)> {
    match (first, second) {
        (Ok(first), Ok(second)) => Ok((first, second)),
        (first, second) => Err(first.err().into_iter().chain(second.err()).flatten().collect()),
    }
}

/// The known word that `given` is probably a slip of, else all of them.
pub fn suggest(given: &str, plural: &str, known: &[&str]) -> String {
    let lower = given.to_lowercase();
    let near = known
        .iter()
        .filter(|word| word.len().abs_diff(lower.len()) <= 1 + word.len() / 4)
        .map(|word| (edit_distance(&lower, &word.to_lowercase()), word))
        .filter(|(distance, word)| *distance <= 1 + word.len() / 4);
    match near.min() {
        Some((_, word)) => format!("did you mean `{word}`?"),
        None => format!("the {plural} are {}", known.join(", ")),
    }
}

fn under(key: &str, mut problems: Vec<Problem>) -> Vec<Problem> {
    problems.iter_mut().for_each(|problem| problem.path.insert(0, key.to_owned()));
    problems
}

fn at_most(most: usize, count: usize) -> Read<()> {
    if count > most {
        Err(problem(format!("it has {count} entries"), format!("keep at most {most}")))
    } else {
        Ok(())
    }
}

fn gather<T>(reads: impl Iterator<Item = Read<T>>) -> Read<Vec<T>> {
    let mut problems = Vec::new();
    let values = reads.filter_map(|read| read.map_err(|found| problems.extend(found)).ok()).collect();
    if problems.is_empty() { Ok(values) } else { Err(problems) }
}

fn edit_distance(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (1..=to.len()).collect();
    let mut left = to.len();
    for (index, old) in from.bytes().enumerate() {
        let mut diagonal = index;
        left = index + 1;
        for (above, new) in row.iter_mut().zip(to.bytes()) {
            left = (diagonal + usize::from(old != new)).min(left + 1).min(*above + 1);
            diagonal = std::mem::replace(above, left);
        }
    }
    left
}
