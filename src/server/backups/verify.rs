//! Verifies the newest backup again and again: a file can decay after it was written.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use hydrascale_cluster::Alarm;
use hydrascale_cluster::backup::check;
use hydrascale_runtime::chain;
use hydrascale_types::FindingCode;
use rustix::fs::{Advice, fadvise};
use tokio::task::spawn_blocking;

use super::{AttemptError, Schedule};

/// Limits of the pause between two verifications, and its ratio to their duration.
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);
const PAUSE_RATIO: u32 = 10_000;
/// Time for which a damaged backup stays an alarm.
const ALARM_DURATION: Duration = Duration::from_secs(24 * 3600);

/// Schedule and result of the verifications.
#[derive(Default)]
pub(super) struct Verifier {
    due: Option<Instant>,
    damage: Option<(Instant, Alarm)>,
}

impl Verifier {
    /// Verifies the newest backup if that is due. Returns true if it is damaged.
    pub(super) async fn finds_damage(&mut self, schedule: &Schedule) -> bool {
        let begin = Instant::now();
        if self.due.is_some_and(|due| begin < due) {
            return false;
        }
        let checked = schedule.clone();
        let damage = spawn_blocking(move || checked.damage()).await.ok().flatten();
        let pause = begin.elapsed().saturating_mul(PAUSE_RATIO).clamp(PAUSE_MIN, PAUSE_MAX);
        self.due = Some(Instant::now() + schedule.verify_interval.unwrap_or(pause));
        let Some(damage) = damage else { return false };
        tracing::error!(damage, "newest backup is damaged and is written again");
        let problem = format!("{damage}; a new backup was written");
        self.damage = Some((begin, Alarm::new(FindingCode::BackupDamaged, &problem)));
        true
    }

    /// Returns the alarm about a backup that was damaged within a day.
    pub(super) fn alarm(&self) -> Option<&Alarm> {
        let recent = self.damage.as_ref().filter(|(at, _)| at.elapsed() < ALARM_DURATION);
        recent.map(|(_, alarm)| alarm)
    }
}

impl Schedule {
    /// Returns the fault of the newest backup, if it has one.
    fn damage(&self) -> Option<String> {
        let path = self.newest_file().ok()??;
        let verify = || -> Result<(), AttemptError> {
            let file = File::open(&path)?;
            // The page cache hides the content of the disk. A failure only weakens the check.
            let _ = fadvise(&file, 0, None, Advice::DontNeed);
            check(BufReader::new(file))?;
            Ok(())
        };
        Some(format!("{} is damaged: {}", path.display(), chain(&verify().err()?)))
    }

    fn newest_file(&self) -> io::Result<Option<PathBuf>> {
        let mut newest = None;
        for name in self.names()? {
            let path = self.config.directory.join(name);
            let at = fs::metadata(&path)?.modified()?;
            newest = newest.max(Some((at, path)).filter(|_| at.elapsed().is_ok()));
        }
        Ok(newest.map(|(_, path)| path))
    }
}
