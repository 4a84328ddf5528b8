//! Handlebars templates whose values are escaped for where they stand.
//!
//! The library escapes a value without knowing its place. So it only marks values, and this module escapes them afterwards.
//! Invariants: no value adds a level or a wildcard to a topic, or structure to JSON, not even in triple braces; nothing in a template
//! loops or recurses. Limits: `TEMPLATE_BYTES_MAX`, `TEMPLATE_BRACES_MAX`, `TEMPLATE_DEPTH_MAX`, `EVENT_BYTES_MAX`.

use std::fmt::Write;
use std::io;
use std::sync::LazyLock;

use data_encoding::HEXLOWER;
use handlebars::template::{Template as Parsed, TemplateElement};
use handlebars::{
    Context, Handlebars, Helper, HelperResult, Output, RenderContext, RenderErrorReason, Renderable,
};
use quorate_codec::{Text, TopicName};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::limits::{EVENT_BYTES_MAX, TEMPLATE_BRACES_MAX, TEMPLATE_BYTES_MAX, TEMPLATE_DEPTH_MAX};

/// It stands on both sides of a value, which is in hexadecimal digits. No template holds it.
const MARK: char = '\0';

static REGISTRY: LazyLock<Handlebars<'static>> = LazyLock::new(|| {
    let mut registry = Handlebars::new();
    registry.register_escape_fn(|value| format!("{MARK}{}{MARK}", HEXLOWER.encode(value.as_bytes())));
    registry.register_helper("helperMissing", Box::new(missing));
    registry.unregister_helper("each");
    registry.unregister_helper("log");
    registry.register_helper("blockHelperMissing", Box::new(missing));
    registry
});

/// A template that can be parsed.
pub struct Template(Parsed);

/// What becomes of text that stands in JSON outside a string.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bare {
    /// It becomes a string.
    Quoted,
    /// The template is at fault.
    Refused,
}

enum Piece {
    Literal(String),
    Value(String),
}

/// The library's output, up to a bound.
struct Bounded(String);

impl Template {
    /// Reads a template.
    ///
    /// # Errors
    /// What is wrong, and where.
    pub fn parse(text: &str) -> Result<Template, String> {
        if text.len() > TEMPLATE_BYTES_MAX {
            return Err(format!("it is longer than {TEMPLATE_BYTES_MAX} bytes"));
        }
        if text.matches('{').count() > TEMPLATE_BRACES_MAX
            || text.matches(['(', '[']).count() > TEMPLATE_BRACES_MAX / 4
        {
            return Err(format!(
                "it has more than {TEMPLATE_BRACES_MAX} opening braces, or {} other brackets",
                TEMPLATE_BRACES_MAX / 4
            ));
        }
        if text.contains(MARK) {
            return Err("it contains U+0000".to_owned());
        }
        let mut parsed = Parsed::compile(text).map_err(|error| {
            let place = error.pos().map(|(line, column)| format!(" at line {line}, column {column}"));
            let reason = error.reason().to_string();
            // The parser goes on to list the rules of its grammar.
            let reason = reason.split_once(": expected").map_or(&*reason, |(first, _)| first);
            format!("it cannot be parsed{}: {reason}", place.unwrap_or_default())
        })?;
        tame(&mut parsed, 0).map(|()| Template(parsed))
    }

    /// The topic for these values.
    ///
    /// # Errors
    /// Why the result is no topic.
    pub fn topic(&self, variables: &Value) -> Result<TopicName, String> {
        let mut topic = String::new();
        for piece in self.pieces(variables)? {
            match piece {
                Piece::Literal(text) if text.contains(is_unfit) => {
                    return Err("a topic cannot hold a control character or a line break".to_owned());
                }
                Piece::Literal(text) => topic.push_str(&text),
                Piece::Value(text) => text.chars().for_each(|character| push_in_topic(&mut topic, character)),
            }
        }
        let invalid = |why: &dyn std::error::Error| format!("it makes no valid topic: {why}");
        TopicName::new(Text::parse(&topic).map_err(|why| invalid(&why))?).map_err(|why| invalid(&why))
    }

    /// The payload for these values. It is JSON if the template begins like JSON, and otherwise text.
    ///
    /// # Errors
    /// Why the result is not JSON.
    pub fn message(&self, variables: &Value, bare: Bare) -> Result<String, String> {
        let pieces = self.pieces(variables)?;
        let is_json = matches!(pieces.first(), Some(Piece::Literal(text)) if text.trim_start().starts_with(['{', '[', '"']));
        if is_json { json(&pieces, bare) } else { Ok(joined(pieces)) }
    }

    /// The payload for these values, which stand in it as they are.
    ///
    /// # Errors
    /// Why it cannot be rendered.
    pub fn text(&self, variables: &Value) -> Result<String, String> {
        self.pieces(variables).map(joined)
    }

    fn pieces(&self, variables: &Value) -> Result<Vec<Piece>, String> {
        let (context, mut output) = (Context::from(variables.clone()), Bounded(String::new()));
        self.0.render(&REGISTRY, &context, &mut RenderContext::new(None), &mut output).map_err(|error| {
            let place = error
                .line_no
                .zip(error.column_no)
                .map(|(line, column)| format!(" at line {line}, column {column}"));
            format!("it fails{}: {}", place.unwrap_or_default(), error.reason())
        })?;
        let pieces = output.0.split(MARK).enumerate().map(|(at, part)| match at % 2 {
            0 => Some(Piece::Literal(part.to_owned())),
            _ => String::from_utf8(HEXLOWER.decode(part.as_bytes()).ok()?).ok().map(Piece::Value),
        });
        pieces
            .collect::<Option<_>>()
            .ok_or_else(|| "a helper has written a value that is not marked".to_owned())
    }
}

impl Output for Bounded {
    fn write(&mut self, text: &str) -> io::Result<()> {
        // A marked value has twice its length.
        if self.0.len() + text.len() > 2 * EVENT_BYTES_MAX {
            return Err(io::Error::other("the result is too large"));
        }
        self.0.push_str(text);
        Ok(())
    }
}

/// Marks a variable that the event lacks, which the library would pass over.
fn missing(
    helper: &Helper<'_>,
    _: &Handlebars<'_>,
    _: &Context,
    _: &mut RenderContext<'_, '_>,
    output: &mut dyn Output,
) -> HelperResult {
    if helper.is_block() || !helper.params().is_empty() || !helper.hash().is_empty() {
        return Err(RenderErrorReason::HelperNotFound(helper.name().to_owned()).into());
    }
    Ok(output.write(&format!("{MARK}{MARK}"))?)
}

/// Has triple braces escaped like double ones, and refuses what could recurse.
fn tame(template: &mut Parsed, depth: usize) -> Result<(), String> {
    if depth > TEMPLATE_DEPTH_MAX {
        return Err(format!("its blocks are nested more than {TEMPLATE_DEPTH_MAX} deep"));
    }
    for element in &mut template.elements {
        match element {
            TemplateElement::RawString(_) | TemplateElement::Comment(_) | TemplateElement::Expression(_) => {}
            TemplateElement::HtmlExpression(value) => *element = TemplateElement::Expression(value.clone()),
            TemplateElement::HelperBlock(block) => {
                block
                    .template
                    .iter_mut()
                    .chain(&mut block.inverse)
                    .try_for_each(|inner| tame(inner, depth + 1))?;
            }
            _ => return Err("partials and decorators are not supported".to_owned()),
        }
    }
    Ok(())
}

fn joined(pieces: Vec<Piece>) -> String {
    pieces.into_iter().map(|(Piece::Literal(text) | Piece::Value(text))| text).collect()
}

/// The characters for which a broker may close the connection (MQTT 5, 1.5.4).
fn is_unfit(character: char) -> bool {
    character.is_control()
        || ('\u{fdd0}'..='\u{fdef}').contains(&character)
        || u32::from(character) & 0xfffe == 0xfffe
}

/// Percent-encoding keeps `A/B` and `A+B` on different topics.
fn push_in_topic(topic: &mut String, character: char) {
    if is_unfit(character) || "/+#".contains(character) || character == '$' && topic.is_empty() {
        for byte in character.encode_utf8(&mut [0; 4]).bytes() {
            let _ = write!(topic, "%{byte:02X}");
        }
    } else {
        topic.push(character);
    }
}

fn json(pieces: &[Piece], bare: Bare) -> Result<String, String> {
    let (mut json, mut is_in_string, mut is_escaped) = (String::new(), false, false);
    for piece in pieces {
        match piece {
            Piece::Literal(text) => {
                for character in text.chars() {
                    is_in_string ^= character == '"' && !is_escaped;
                    is_escaped = is_in_string && character == '\\' && !is_escaped;
                }
                json.push_str(text);
            }
            Piece::Value(_) if is_escaped => return Err("a value follows a backslash in a string".to_owned()),
            Piece::Value(text) => {
                let string = Value::from(text.as_str()).to_string();
                json.push_str(match text.as_str() {
                    _ if is_in_string => string.get(1..string.len() - 1).unwrap_or_default(),
                    "" => "null",
                    "true" | "false" => text,
                    _ if text.parse::<serde_json::Number>().is_ok() => text,
                    _ if bare == Bare::Quoted => &string,
                    _ => {
                        return Err(format!(
                            "it makes no valid JSON: text stands outside quotes after {}",
                            ending(&json)
                        ));
                    }
                });
            }
        }
    }
    match serde_json::from_str::<IgnoredAny>(&json) {
        Ok(_) => Ok(json),
        // An event's values may be personal, and this text is kept for operators. Those of a trial are not.
        Err(error) if bare == Bare::Quoted => Err(format!("it makes no valid JSON: {error}")),
        Err(error) => Err(format!("it makes no valid JSON: {error} of {json:.300}")),
    }
}

fn ending(text: &str) -> &str {
    let start = text.char_indices().nth_back(40).map_or(0, |(at, _)| at);
    text.get(start..).unwrap_or_default().trim()
}
