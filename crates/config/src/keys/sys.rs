//! `[sys]`: the topics below `$SYS`.

use std::time::Duration;

use crate::limits::SYS_INTERVAL_MIN;
use crate::reader::{Reader, Section};

/// The topics below `$SYS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SysSettings {
    /// How often they are published; zero for never.
    pub interval: Duration,
}

pub(crate) fn read_sys(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    defaults: SysSettings,
) -> SysSettings {
    let hour = Duration::from_secs(60 * 60);
    let interval = section.duration(reader, "interval", Duration::ZERO, hour).unwrap_or(defaults.interval);
    if !interval.is_zero() && interval < SYS_INTERVAL_MIN {
        let place = section.place_of("interval");
        reader.error(
            &place,
            format!("`sys.interval` is {interval:?}"),
            format!("choose at least {SYS_INTERVAL_MIN:?}, or \"0s\" for no topics below $SYS"),
        );
    }
    section.finish(reader);
    SysSettings { interval }
}
