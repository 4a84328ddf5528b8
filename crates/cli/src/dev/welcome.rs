//! The text that `quorate dev` prints once the cluster is ready.
//!
//! Owns: the addresses and example commands. Does not: print.
//! Invariants: every command can be pasted into a shell in any directory, whether or not the program is installed.

use std::path::{Path, PathBuf};

use anyhow::Context;

use super::layout::{LOG_FILE, NodePlan};
use super::secure::{FILTER, NAME, Secrets};

/// Spells out commands for one development cluster.
pub struct Welcome {
    /// This program, as a shell word.
    program: String,
    /// The cluster's directory, absolute.
    dir: PathBuf,
    /// Present if this start or an earlier one had `--secure`.
    secrets: Option<Secrets>,
}

impl Welcome {
    /// Calls the program by its plain name only if PATH leads to this very file.
    pub fn new(dir: &Path) -> anyhow::Result<Welcome> {
        let this = std::env::current_exe().context("find this program")?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let installed = std::env::split_paths(&path).find_map(|dir| dir.join("quorate").canonicalize().ok());
        let program =
            if installed.as_ref() == Some(&this) { "quorate".to_owned() } else { shell_word(&this) };
        let dir = std::path::absolute(dir).with_context(|| format!("resolve {}", dir.display()))?;
        let secrets = Some(Secrets::in_dir(&dir)).filter(Secrets::exist);
        Ok(Welcome { program, dir, secrets })
    }

    /// The secrets that clients and admin commands need, if any.
    pub fn secrets(&self) -> Option<&Secrets> {
        self.secrets.as_ref()
    }

    /// The command that starts one node.
    pub fn serve_command(&self, node: &NodePlan) -> String {
        format!("{} serve --config {}", self.program, shell_word(&node.config_file(&self.dir)))
    }

    /// Addresses and examples for these nodes and their process IDs.
    pub fn text(&self, nodes: &[(&NodePlan, u32)]) -> String {
        let program = &self.program;
        let subject = if nodes.len() == 1 { "node" } else { "cluster" };
        let mut lines = vec![format!("The {subject} is ready for clients:")];
        for (plan @ NodePlan { mqtt, websocket, admin, .. }, pid) in nodes {
            let name = plan.label();
            lines.push(format!(
                "  {name}  mqtt {mqtt}  websocket {websocket}  admin http://{admin}  pid {pid}"
            ));
        }
        let sites: Vec<&NodePlan> =
            nodes.iter().map(|(plan, _)| *plan).filter(|plan| plan.site.is_some()).collect();
        let nodes = nodes.get(..nodes.len() - sites.len() / 2).unwrap_or(nodes);
        if let (Some((first, _)), Some((last, _))) = (nodes.first(), nodes.last()) {
            let logs = if sites.is_empty() { "n*" } else { "*/n*" };
            lines.extend([
                format!("\nDashboard: http://{}/", first.admin),
                format!("Logs:      {}/{logs}/{LOG_FILE}", shell_word(&self.dir)),
            ]);
            let (mut login, mut token) = (String::new(), String::new());
            if let Some(Secrets { user, password_file, token_file }) = &self.secrets {
                let (password_file, token_file) = (shell_word(password_file), shell_word(token_file));
                lines.extend([
                    format!("Token:     {token_file}, for the dashboard and admin commands"),
                    format!("User:      {user}, whose role {NAME} allows {FILTER}; the password is in {password_file}"),
                ]);
                login = format!(" -u {user} --password-file {password_file}");
                token = format!(" --token-file {token_file}");
            }
            let (port, admin) = (last.mqtt.port(), format!("--admin http://{}{token}", last.admin));
            lines.extend([
                "\nSubscribe in a second terminal:".to_owned(),
                format!("  {program} sub -p {} -t '{FILTER}' -q 1 -v{login}", first.mqtt.port()),
                "Publish and check the status in a third:".to_owned(),
                format!("  {program} pub -p {port} -t hello/world -q 1 -m 'it works'{login}"),
                format!("  {program} status {admin}"),
            ]);
            if let Some(other) = sites.last() {
                lines.extend([
                    "Only the active site takes clients. See which one that is, and hand over:".to_owned(),
                    format!("  {program} site status --admin http://{}{token}", other.admin),
                    format!("  {program} site switch {admin}"),
                ]);
            }
            if self.secrets.is_some() {
                lines.extend([
                    "Try another topic, and see why it is refused:".to_owned(),
                    format!("  {program} pub -p {port} -t other -q 1 -V 5 -m no{login}"),
                    format!("  {program} policy report {admin}"),
                ]);
            }
        }
        // Fewer than three nodes would lose their majority. The examples above do not use the second node.
        if let [_, (second, pid), _, ..] = nodes {
            lines.extend([
                format!("Kill {}, publish again, then restart it:", second.name),
                format!("  kill -9 {pid}"),
                format!("  {}", self.serve_command(second)),
            ]);
        }
        lines.push(format!("\nPress Ctrl-C to stop the {subject}.\n"));
        lines.join("\n")
    }
}

/// The path, quoted if a shell would otherwise split or expand it.
fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    if text.chars().all(|character| character.is_alphanumeric() || "/._-".contains(character)) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::layout;

    fn text(nodes: u16, dir: &str) -> String {
        let plans = layout::plan(nodes, 1883, 9883).unwrap();
        let nodes: Vec<_> = plans.iter().zip(6..).collect();
        Welcome { program: "/opt/quorate".to_owned(), dir: dir.into(), secrets: None }.text(&nodes)
    }

    #[test]
    fn text_has_addresses_and_commands_with_full_paths() {
        let text = text(3, "/srv/dev");
        for part in [
            "  n2  mqtt 127.0.0.1:1884  websocket 127.0.0.1:8084  admin http://127.0.0.1:9884  pid 7\n",
            "Dashboard: http://127.0.0.1:9883/\n",
            "  kill -9 7\n  /opt/quorate serve --config /srv/dev/n2/quorate.toml\n",
        ] {
            assert!(text.contains(part), "{part:?} in {text}");
        }
    }

    #[test]
    fn paths_are_quoted_for_the_shell() {
        assert!(text(3, "/Jo's dev").contains("--config '/Jo'\\''s dev/n2/quorate.toml'\n"));
    }

    #[test]
    fn cluster_that_cannot_lose_a_node_gets_no_kill_example() {
        assert!(!text(2, "/srv/dev").contains("kill"));
    }
}
