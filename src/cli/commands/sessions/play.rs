//! The `sessions play` command.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use hydrascale_api_types::archive::GET_RECORDING;
use hydrascale_types::uploads::Ending;
use tokio::time::Instant;

use super::cast::{Cast, Emulator};
use super::screen::Screen;
use super::{download, text};
use crate::client::ApiClient;
use crate::context::Context;
use crate::{counted, time};

/// Shortest time between two frames.
const FRAME_TIME: Duration = Duration::from_millis(16);
/// Longest pause, whatever `--idle-limit` says, so that no time can overflow.
const PAUSE_MAX: Duration = Duration::from_hours(24);
/// Size of the viewer's terminal if it tells none.
const DEFAULT_WINDOW: (u16, u16) = (80, 24);

/// Arguments of `sessions play`.
#[derive(Debug, Args)]
pub struct PlayArgs {
    /// ID of the session, or of the part of a long session at which to start
    id: String,
    /// Play this many times as fast, from 0.1 to 1000
    #[arg(long, value_name = "FACTOR", default_value = "1", value_parser = parse_speed)]
    speed: f64,
    /// Shorten longer pauses to this time
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = time::parse_duration)]
    idle_limit: Duration,
}

/// The parts of a session that are still to be played.
struct Parts {
    ids: std::vec::IntoIter<String>,
    /// Number of damaged lines in the earlier parts.
    unreadable: usize,
}

impl Parts {
    async fn next(&mut self, api: &ApiClient) -> anyhow::Result<Option<Cast>> {
        let Some(id) = self.ids.next() else { return Ok(None) };
        let cast = Cast::parse(&download(api, &id).await?);
        self.unreadable += cast.unreadable;
        Ok(Some(cast))
    }
}

impl PlayArgs {
    pub(super) async fn run(self, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
        let api = context.api()?;
        let details = api.call(GET_RECORDING.call([&self.id])).await?;
        let first = details.recording;
        let later = details.parts.into_iter().skip_while(|id| *id != first.id).skip(1);
        let ids = Vec::from_iter(std::iter::once(first.id.clone()).chain(later));
        let last = match ids.last().filter(|&id| *id != first.id) {
            Some(id) => api.call(GET_RECORDING.call([id])).await?.recording,
            None => first.clone(),
        };
        let missing = (last.part.saturating_sub(first.part) as usize + 1).saturating_sub(ids.len());
        let mut parts = Parts { ids: ids.into_iter(), unreadable: 0 };
        let cast = parts.next(api).await?.context("the session has no recording")?;
        let mut emulator = Emulator::new(&cast)?;
        if context.out.is_terminal() {
            self.show(cast, &mut parts, &mut emulator, context).await?;
        } else {
            print(cast, &mut parts, &mut emulator, context).await?;
        }
        context.out.text(text::remaining(&emulator.terminal))?;
        context.warn(&warnings(missing, parts.unreadable, last.ending));
        Ok(())
    }

    /// Replays the session on the terminal, until its end or a signal.
    async fn show(
        &self,
        cast: Cast,
        parts: &mut Parts,
        emulator: &mut Emulator,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let (api, out, _) = context.api_and_output()?;
        let replay = async {
            let mut screen = Screen::open(out)?;
            let mut next = Some(cast);
            while let Some(cast) = next {
                self.replay(&cast, emulator, &mut screen).await?;
                next = parts.next(api).await?;
            }
            anyhow::Ok(())
        };
        tokio::select! {
            // The handlers are installed before the screen is changed.
            biased;
            stopped = stop_signal() => stopped.context("cannot wait for Ctrl-C")?,
            finished = replay => finished?,
        }
        let ((cols, rows), (width, height)) = (emulator.terminal.size(), window());
        if cols > width.into() || rows > height.into() {
            context.out.note(&format!(
                "The session has {cols} columns and {rows} rows. Enlarge your terminal to see all."
            ));
        }
        Ok(())
    }

    async fn replay(
        &self,
        cast: &Cast,
        emulator: &mut Emulator,
        screen: &mut Screen<'_>,
    ) -> anyhow::Result<()> {
        let mut previous = cast.events.first().map_or(0.0, |event| event.time);
        let mut due = Instant::now();
        let mut drawn = due;
        for event in &cast.events {
            due += self.pause(event.time - previous);
            previous = event.time;
            if due.max(Instant::now()) >= drawn + FRAME_TIME {
                screen.draw(&emulator.terminal, window())?;
                tokio::time::sleep_until(due).await;
                // Lets a signal arrive even if the replay is late.
                tokio::task::yield_now().await;
                drawn = Instant::now();
            }
            emulator.interpret(&event.action, |terminal, operation| terminal.execute(operation));
        }
        Ok(screen.draw(&emulator.terminal, window())?)
    }

    /// Returns the time to wait between two events that are some `seconds` apart.
    fn pause(&self, seconds: f64) -> Duration {
        let limit = self.idle_limit.min(PAUSE_MAX).as_secs_f64();
        Duration::try_from_secs_f64(seconds.min(limit) / self.speed).unwrap_or_default()
    }
}

/// Prints the text that has left the screen by the end of the session.
async fn print(
    cast: Cast,
    parts: &mut Parts,
    emulator: &mut Emulator,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let mut next = Some(cast);
    while let Some(cast) = next {
        for event in &cast.events {
            context.out.text(text::advance(emulator, &event.action))?;
        }
        next = parts.next(context.api()?).await?;
    }
    Ok(())
}

fn warnings(missing: usize, unreadable: usize, ending: Ending) -> Vec<String> {
    let parts = format!("the archive lacks {} of the session", counted(missing, "part"));
    let lines = format!("skipped {} of the recording", counted(unreadable, "damaged line"));
    let end = match ending {
        Ending::Complete => None,
        Ending::Continued => Some("the next part of the session is not in the archive yet"),
        Ending::Interrupted => Some("the recording was interrupted; the session may have gone on"),
    };
    let all = [(missing > 0).then_some(parts), (unreadable > 0).then_some(lines)];
    all.into_iter().flatten().chain(end.map(str::to_owned)).collect()
}

fn window() -> (u16, u16) {
    let size = crossterm::terminal::size().ok();
    size.filter(|&(cols, rows)| cols > 0 && rows > 0).unwrap_or(DEFAULT_WINDOW)
}

#[cfg(unix)]
async fn stop_signal() -> std::io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted,
        _ = terminate.recv() => Ok(()),
    }
}

#[cfg(not(unix))]
async fn stop_signal() -> std::io::Result<()> {
    tokio::signal::ctrl_c().await
}

fn parse_speed(text: &str) -> anyhow::Result<f64> {
    let speed = text.trim().trim_end_matches('x').parse().unwrap_or(f64::NAN);
    ensure!((0.1..=1000.0).contains(&speed), "use a number from 0.1 to 1000");
    Ok(speed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_never_negative_or_longer_than_the_limit() {
        let args = PlayArgs { id: String::new(), speed: 2.0, idle_limit: Duration::from_secs(2) };
        for (seconds, ms) in [(1.0, 500), (120.0, 1000), (f64::INFINITY, 1000), (-1e300, 0)] {
            assert_eq!(args.pause(seconds), Duration::from_millis(ms), "{seconds}");
        }
        let unlimited = PlayArgs { speed: 1.0, idle_limit: Duration::MAX, ..args };
        assert_eq!(unlimited.pause(f64::MAX), PAUSE_MAX);
    }

    #[test]
    fn a_speed_is_a_positive_number() {
        assert!(parse_speed("2x").is_ok() && parse_speed("0.5").is_ok());
        assert!(["0", "-1", "NaN", "inf", ""].into_iter().all(|text| parse_speed(text).is_err()));
    }
}
