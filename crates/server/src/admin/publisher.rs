//! `/mqtt/servers` and `/resources`: the API of a makerspace's access system.
//!
//! Owns: the routes. A server is the flow `server-ID`, and a resource is a definition, so both change like any other.
//! Does not: render templates or send; `quorate_flow` does. See: docs/operations/publisher.md.

pub mod events;
mod lookup;
pub mod probe;
pub mod resources;
pub mod servers;
pub mod status;

use utoipa::openapi::{Content, OpenApi, Ref, ResponseBuilder};

/// Adds the answers that the guard and the extractors can give on each of these routes.
pub fn describe_refusals(description: &mut OpenApi) {
    let paths = description.paths.paths.iter_mut();
    for (path, item) in
        paths.filter(|(path, _)| path.starts_with("/mqtt/") || path.starts_with("/resources/"))
    {
        let methods =
            [(&mut item.get, false), (&mut item.post, true), (&mut item.put, true), (&mut item.delete, true)];
        for (operation, changes) in
            methods.into_iter().filter_map(|(operation, changes)| Some((operation.as_mut()?, changes)))
        {
            let (has_id, has_body) = (path.contains('{'), operation.request_body.is_some());
            let refusals = [
                ("400", has_id || has_body, "The id is no number, or the body is not JSON"),
                ("401", true, "The token is missing, unknown or expired"),
                (
                    "403",
                    true,
                    "The token's role does not allow it, or the request comes from a page of another site",
                ),
                ("404", has_id, "There is no such server or resource"),
                ("413", has_body, "The body is larger than 64 KiB"),
                ("415", changes, "The content type is not application/json"),
                ("421", true, "The host name is not in admin.host_names"),
                ("422", has_body, "A field is missing, unknown or not valid"),
                (
                    "503",
                    true,
                    "The node or the cluster cannot answer now; repeat the request after the time in Retry-After",
                ),
            ];
            for (status, _, text) in refusals.into_iter().filter(|(_, applies, _)| *applies) {
                let body = Content::new(Some(Ref::from_schema_name("ErrorBody")));
                let response = ResponseBuilder::new().description(text).content("application/json", body);
                operation.responses.responses.entry(status.to_owned()).or_insert(response.build().into());
            }
        }
    }
}
