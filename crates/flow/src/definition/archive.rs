//! The key `archive`: where a flow's messages are kept outside the cluster.
//!
//! Owns: its URL and the keys of each kind of store. Does not: reach a store. Limits: `ARCHIVE_EVERY_S`.
//! See: docs/operations/archive.md.

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::definition::fields::{Fields, Read, problem, seconds, text};
use crate::definition::limits::ARCHIVE_EVERY_S;
use crate::definition::target::secret;
use crate::secret::Secret;

const EXAMPLE: &str = r#""s3://bucket/prefix" or { url = "s3://bucket/prefix", keep = "30d" }"#;

/// A flow's archive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Archive {
    /// As the definition has it, without a last `/`.
    pub url: String,
    /// The store.
    pub place: Place,
    /// The folder within a bucket or container.
    pub prefix: String,
    /// The store's address, if it is not the cloud's own.
    pub endpoint: Option<String>,
    /// How long messages gather for one object.
    pub every_s: u32,
    /// The age from which `prune` removes messages.
    pub keep_s: Option<u32>,
}

/// A store. Without a key, its client finds one in the environment, as the cloud's own tools do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Place {
    /// S3, or a store that speaks its protocol.
    S3 {
        /// The bucket.
        bucket: String,
        /// Its region.
        region: Option<String>,
        /// The access key's identifier, and the key.
        key: Option<(Secret, Secret)>,
    },
    /// Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
        /// The container.
        container: String,
        /// The account's key.
        key: Option<Secret>,
    },
    /// A folder that all workers share.
    Folder(PathBuf),
}

/// Reads the value of `archive`.
pub fn read(value: &Value) -> Read<Archive> {
    if value.is_string() {
        let as_whole = |mut problems: Vec<super::Problem>| {
            problems.iter_mut().for_each(|problem| problem.path.clear());
            problems
        };
        return read(&json!({ "url": value })).map_err(as_whole);
    }
    let mut fields = Fields::of(value, EXAMPLE);
    let located = fields.required("url", r#""s3://bucket/prefix""#, |value| locate(text(value)?));
    let Some((url, mut place, prefix)) = located else { return Err(fields.into_problems()) };
    match &mut place {
        Place::S3 { region, key, .. } => {
            *region = fields.optional("region", plain).map(str::to_owned);
            *key = fields.optional("key_id", secret).zip(fields.optional("key", secret));
            if fields.has("key_id") != fields.has("key") {
                fields.note(&[], problem("`key_id` and `key` belong together", "set both, or neither"));
            }
        }
        Place::Azure { account, key, .. } => {
            *account = fields.required("account", r#""plantstore""#, plain).unwrap_or_default().to_owned();
            *key = fields.optional("key", secret);
        }
        Place::Folder(_) => {}
    }
    let endpoint =
        if matches!(place, Place::Folder(_)) { None } else { fields.optional("endpoint", endpoint) };
    let every_s = fields.optional("every", seconds("1h")).unwrap_or(ARCHIVE_EVERY_S);
    let keep_s = fields.optional("keep", seconds("36500d"));
    fields.finish(Some(Archive { url, place, prefix, endpoint, every_s, keep_s }))
}

/// The URL as it is shown, its store and its prefix.
fn locate(url: &str) -> Read<(String, Place, String)> {
    let shown = url.trim_end_matches('/').to_owned();
    if url.starts_with('/') {
        return Ok((shown, Place::Folder(url.into()), String::new()));
    }
    let mend = r#"write "s3://BUCKET/PREFIX", "azure://CONTAINER/PREFIX", or the absolute path of a folder"#;
    let unknown = || problem("this is not the place of an archive", mend);
    let (scheme, rest) = shown.split_once("://").ok_or_else(unknown)?;
    let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let place = match scheme {
        "s3" => Place::S3 { bucket: name.to_owned(), region: None, key: None },
        "azure" => Place::Azure { account: String::new(), container: name.to_owned(), key: None },
        _ => return Err(unknown()),
    };
    if !rest.split('/').all(is_plain) {
        let mend = "use letters, digits, `-`, `_`, `.` and `=` between the slashes, and name keys with `key`";
        return Err(problem("the URL has a part that not every store keeps as it is", mend));
    }
    let prefix = prefix.to_owned();
    Ok((shown, place, prefix))
}

fn is_plain(part: &str) -> bool {
    part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.=".contains(&byte))
        && !part.trim_matches('.').is_empty()
}

fn plain(value: &Value) -> Read<&str> {
    let name = Some(text(value)?).filter(|name| is_plain(name));
    name.ok_or_else(|| problem("this is not a name", "use letters, digits and `-`"))
}

fn endpoint(value: &Value) -> Read<String> {
    let url = text(value)?.trim_end_matches('/');
    let is_address = |rest: &str| {
        rest.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
            && rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/[]".contains(&byte))
    };
    match url.split_once("://") {
        Some(("http" | "https", rest)) if is_address(rest) => Ok(url.to_owned()),
        _ => Err(problem(
            "this is not the address of a store",
            r#"write "https://HOST:PORT", without a login or a query"#,
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_alone_is_enough_but_for_azure() {
        let archive = read(&json!("s3://plant/a/b/")).unwrap();
        assert_eq!((archive.url.as_str(), archive.prefix.as_str()), ("s3://plant/a/b", "a/b"));
        assert_eq!(read(&json!("/mnt/archive")).unwrap().place, Place::Folder("/mnt/archive".into()));
        assert!(read(&json!("azure://plant")).unwrap_err()[0].message.contains("`account` is missing"));
    }

    #[test]
    fn problems_quote_no_secret() {
        for wrong in [
            json!("s3://id:marked@plant"),
            json!("azure://plant?sig=marked"),
            json!("s3://plant/../marked"),
            json!("marked"),
            json!({ "url": "s3://plant", "key_id": "env:ID", "key": "marked" }),
            json!({ "url": "s3://plant", "key": "env:marked" }),
            json!({ "url": "s3://plant", "endpoint": "http://id:marked@store" }),
            json!({ "url": "/mnt", "endpoint": "http://marked" }),
        ] {
            let problems = read(&wrong).unwrap_err();
            assert!(problems.len() == 1 && !problems[0].to_string().contains("marked"), "{problems:?}");
        }
    }
}
