//! Actions on a running demo. The command of an action sends its name to a socket in the demo's
//! directory, because only the demo's own process can start replicas that stop with it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::ValueEnum;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;

use super::START_TIMEOUT;
use super::cluster::Demo;

const SOCKET: &str = "demo.sock";
/// Maximum size of a request or a response; both are one line.
const MESSAGE_BYTES_MAX: u64 = 4096;
/// Time limit for a request to arrive; the status is not refreshed meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Action on a running demo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Action {
    /// Kill the leader with SIGKILL, and wait for the next one
    KillLeader,
    /// Restart all replicas that are stopped or frozen
    Restart,
    /// Print a new link that signs in to the console
    Console,
}

impl Action {
    /// Returns the word of the command line.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::Restart => "restart",
            Self::Console => "console",
        }
    }
}

/// Listens in `dir`. Fails if another demo does.
pub(super) async fn listen(dir: &Path) -> anyhow::Result<UnixListener> {
    let path = dir.join(SOCKET);
    if UnixStream::connect(&path).await.is_ok() {
        bail!("another demo is running in {}: stop it, or choose another directory", dir.display());
    }
    // An earlier demo may have left the file; `bind` reports any other problem.
    let _ = fs::remove_file(&path);
    UnixListener::bind(&path).with_context(|| format!("cannot listen on {}", path.display()))
}

/// Asks the demo in `dir` to perform `action`, and returns its sentence about the result.
pub(super) async fn request(dir: &Path, action: Action) -> anyhow::Result<String> {
    let mut stream = UnixStream::connect(dir.join(SOCKET)).await.with_context(|| {
        let dir = dir.display();
        format!("no demo is running in {dir}: use the directory that `hydrascale demo` printed")
    })?;
    stream.write_all(action.name().as_bytes()).await?;
    stream.shutdown().await?;
    // The demo may have to finish another action first.
    let response =
        receive(&mut stream, 2 * START_TIMEOUT).await.context("the demo did not answer")?;
    let result: Result<String, String> =
        serde_json::from_str(&response).context("the demo stopped before it answered")?;
    result.map_err(anyhow::Error::msg)
}

/// Performs the action that `stream` asks for, and sends the result.
pub(super) async fn answer(mut stream: UnixStream, demo: &mut Demo) {
    let result = timeout(START_TIMEOUT, perform(&mut stream, demo))
        .await
        .with_context(|| format!("not finished after {START_TIMEOUT:?}"))
        .flatten()
        .map_err(|error| format!("{error:#}"));
    let response = serde_json::json!(result).to_string();
    // The command may have been interrupted.
    let _ = stream.write_all(response.as_bytes()).await;
}

async fn perform(stream: &mut UnixStream, demo: &mut Demo) -> anyhow::Result<String> {
    let name = receive(stream, REQUEST_TIMEOUT).await?;
    match Action::from_str(&name, false).map_err(anyhow::Error::msg)? {
        Action::KillLeader => demo.kill_leader().await,
        Action::Restart => demo.restart().await,
        Action::Console => demo.console_link().await,
    }
}

async fn receive(stream: &mut UnixStream, limit: Duration) -> anyhow::Result<String> {
    let mut text = String::new();
    let mut stream = stream.take(MESSAGE_BYTES_MAX);
    timeout(limit, stream.read_to_string(&mut text)).await??;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_has_at_most_one_running_demo() {
        let dir = tempfile::tempdir().unwrap();
        let first = listen(dir.path()).await.unwrap();
        let refused = listen(dir.path()).await.unwrap_err();
        assert!(refused.to_string().contains("another demo"), "{refused}");
        drop(first);
        let absent = request(dir.path(), Action::Restart).await.unwrap_err();
        assert!(absent.to_string().contains("no demo"), "{absent}");
        listen(dir.path()).await.unwrap();
    }

    #[tokio::test]
    async fn the_command_gets_the_result_or_the_error_of_its_action() {
        let dir = tempfile::tempdir().unwrap();
        let listener = listen(dir.path()).await.unwrap();
        let mut demo = Demo::prepare(dir.path(), 0, "http://127.0.0.1:1").unwrap();
        let mut ask = async |action| {
            let serve = async { answer(listener.accept().await.unwrap().0, &mut demo).await };
            tokio::join!(request(dir.path(), action), serve).0
        };
        let done = ask(Action::Restart).await.unwrap();
        assert_eq!(done, "All replicas are running.");
        for action in [Action::KillLeader, Action::Console] {
            let refused = ask(action).await.unwrap_err();
            assert!(refused.to_string().contains("run `demo restart`"), "{refused}");
        }
    }
}
