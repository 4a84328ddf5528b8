//! Starts this program again, as a child that talks to other systems.

use std::io;
use std::path::Path;

use quorate_flow::secret::KEY_FILE_VARIABLE;
use tokio::process::Command;

/// This very program, even if a package upgrade has replaced its file. It ends when its handle is dropped.
pub fn child(key_file: Option<&Path>) -> io::Result<Command> {
    let path = std::env::current_exe()?;
    let is_replaced = cfg!(target_os = "linux") && !path.exists();
    let mut command = Command::new(if is_replaced { Path::new("/proc/self/exe") } else { &path });
    command.arg0("quorate").kill_on_drop(true).envs(key_file.map(|file| (KEY_FILE_VARIABLE, file)));
    Ok(command)
}
