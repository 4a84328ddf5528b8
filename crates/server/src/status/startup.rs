//! The reason why a node has not finished starting. The admin listener reports it.

use parking_lot::Mutex;

/// What the start waits for, as a sentence without its end.
pub struct StartupStatus(Mutex<String>);

impl Default for StartupStatus {
    fn default() -> Self {
        StartupStatus(Mutex::new("it is reading its data".to_owned()))
    }
}

impl StartupStatus {
    /// From now on it waits for this.
    pub fn tell(&self, what: String) {
        *self.0.lock() = what;
    }

    /// The reason as a sentence for operators.
    pub fn sentence(&self) -> String {
        format!("the node has not started yet: {}", self.0.lock())
    }
}
