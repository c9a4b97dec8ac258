//! The `sessions` commands.

mod cast;
mod play;
mod screen;
mod text;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use hydrascale_api_types::archive::{
    GET_RECORDING, LIST_RECORDINGS, PLAY_RECORDING, Party, Recording, RecordingDetails,
};
use hydrascale_api_types::readable::format_size;
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::Ending;

pub use self::play::PlayArgs;
use super::connections::{SEARCH_TIME, owner};
use super::nodes::Section;
use crate::client::ApiClient;
use crate::columns::{self, Column};
use crate::context::Context;
use crate::table::or_empty;
use crate::time;

const COLUMNS: [Column<Recording>; 12] = [
    ("ID", |recording| vec![recording.id.clone()]),
    ("Started", |recording| vec![time::format(recording.started)]),
    ("Length", |recording| vec![length(recording)]),
    ("Who", |recording| owner(&recording.source)),
    ("Device", |recording| vec![recording.source.node.clone()]),
    ("Server", |recording| vec![recording.server.node.clone()]),
    ("Local user", |recording| vec![recording.local_user.clone()]),
    ("Container", |recording| vec![recording.container.clone()]),
    ("Command", |recording| Vec::from_iter(recording.command.clone())),
    ("Size", |recording| vec![format_size(recording.bytes)]),
    ("Recorder", |recording| vec![recording.recorder.clone()]),
    ("Note", |recording| match recording.ending {
        Ending::Complete => Vec::new(),
        Ending::Continued | Ending::Interrupted => columns::variant(recording.ending),
    }),
];

/// The `sessions` commands.
#[derive(Debug, Subcommand)]
pub enum SessionsCommand {
    /// List recorded sessions, the newest first
    List(ListArgs),
    /// Show who ran a session, where and when, and the hash of its recording
    Show {
        /// ID of the session, as `sessions list` shows it
        id: String,
    },
    /// Replay a session, or print its text into a pipe
    ///
    /// Needs the scopes recordings:read and logs:configuration:read, and is recorded in the audit
    /// log. Only text and colours are shown, so the recording cannot control your terminal. Ctrl-C
    /// stops the replay.
    Play(PlayArgs),
    /// Save a recording in asciinema's format
    ///
    /// Needs the same scopes as `sessions play`, and is recorded in the audit log. The file has the
    /// hash that `sessions show` prints. Other players may pass its escape sequences to your terminal.
    Export {
        /// ID of the session, or of one part of a long session
        id: String,
        /// New file, which only you can read, or - for standard output
        #[arg(short, long, value_name = "FILE")]
        file: PathBuf,
    },
}

/// Arguments of `sessions list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only the sessions of the user with this name, email address or ID
    #[arg(short, long)]
    user: Option<String>,
    /// List only the sessions on this node or tag
    #[arg(long, value_name = "NODE|TAG")]
    server: Option<String>,
    /// List only the sessions from this node or tag
    #[arg(long, value_name = "NODE|TAG")]
    from: Option<String>,
    /// List only the sessions of this account on the server, such as root
    #[arg(long, value_name = "NAME")]
    local_user: Option<String>,
    /// List sessions since this time, such as 7d or 2027-01-31
    #[arg(long, value_name = "TIME", value_parser = time::parse_start)]
    since: Option<Timestamp>,
    /// List sessions until this time; a date means the start of that day
    #[arg(long, value_name = "TIME", value_parser = time::parse_past)]
    until: Option<Timestamp>,
    /// Number of sessions, at most 10000
    #[arg(long, default_value_t = 100)]
    limit: u32,
}

/// Runs a command of this group.
pub async fn run(command: SessionsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    match command {
        SessionsCommand::List(args) => list(args, context).await,
        SessionsCommand::Show { id } => {
            let details = context.api()?.call(GET_RECORDING.call([&id])).await?;
            context.out.text_or(&describe(&details), &details)
        }
        SessionsCommand::Play(args) => Box::pin(args.run(context)).await,
        SessionsCommand::Export { id, file } => Box::pin(export(&id, &file, context)).await,
    }
}

async fn list(args: ListArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let ListArgs { user, server, from, local_user, since, until, limit } = args;
    ensure!(until.is_none() || since <= until, "--since is later than --until");
    let call = LIST_RECORDINGS
        .call([])
        .optional_query("user", user)
        .optional_query("server", server)
        .optional_query("from", from)
        .optional_query("localUser", local_user)
        .optional_query("since", since)
        .optional_query("until", until)
        .query("limit", limit);
    let found = context.api()?.waiting_longer(SEARCH_TIME).call(call).await?;
    context.warn(&found.warnings);
    if found.recordings.is_empty() {
        return context.out.result("No recorded session matches", &found.recordings);
    }
    let mut table = columns::table(&COLUMNS, &found.recordings);
    table.wide_only(&["Command", "Size", "Recorder"]);
    context.out.list(&table, &found.recordings)?;
    if found.has_more {
        context.out.note("There are older sessions: raise --limit, or add --until");
    }
    Ok(())
}

fn describe(details: &RecordingDetails) -> String {
    let RecordingDetails { recording, parts, audit_record } = details;
    let node = |party: &Party| format!("{} ({})", party.node, owner(party).join(", "));
    let command = recording.command.as_deref().map(|text| match text {
        "" => "a shell",
        command => command,
    });
    let ending = match recording.ending {
        Ending::Complete => "complete",
        Ending::Continued => "continued in the next part",
        Ending::Interrupted => "interrupted; the session may have gone on",
    };
    let facts = [
        ("ID", recording.id.clone()),
        ("From", node(&recording.source)),
        ("Server", node(&recording.server)),
        ("Local user", recording.local_user.clone()),
        ("Container", recording.container.clone()),
        ("Command", or_empty(command)),
        ("Started", time::format(recording.started)),
        ("Ended", format!("{}, after {}", time::format(recording.ended), length(recording))),
        ("Recording", format!("{}, {ending}", format_size(recording.bytes))),
        ("Parts", or_empty((parts.len() > 1).then(|| parts.join(", ")))),
        ("Recorder", recording.recorder.clone()),
        ("SHA-256", recording.sha256.clone()),
        ("Audit record", audit_record.clone().unwrap_or_else(|| "deleted by retention".to_owned())),
    ];
    let mut section = Section::default();
    for (label, text) in facts {
        section.add(label, [text]);
    }
    section.0
}

fn length(recording: &Recording) -> String {
    time::age(time::lifetime_ms(recording.ended.saturating_since(recording.started)))
}

async fn export(id: &str, path: &Path, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let details = context.api()?.call(GET_RECORDING.call([&id])).await?;
    if details.parts.len() > 1 {
        let parts = details.parts.join(", ");
        context.out.hint(&format!("This is one part of the session. Its parts are {parts}."));
    }
    if path == "-" {
        let bytes = download(context.api()?, id).await?;
        return context.out.bytes(&bytes);
    }
    let shown = path.display();
    // This also keeps the recording from a device such as /dev/tty.
    ensure!(path.symlink_metadata().is_err(), "{shown} exists; delete it, or name another file");
    let unwritable = || format!("cannot write {shown}");
    // The file comes first, because each download is audited. Only its owner can read it.
    let dir = path.parent().filter(|dir| !dir.is_empty()).unwrap_or_else(|| Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir).with_context(unwritable)?;
    file.write_all(&download(context.api()?, id).await?).with_context(unwritable)?;
    file.persist_noclobber(path).with_context(unwritable)?;
    context.out.result(&format!("Saved session {id} as {shown}"), &details)
}

async fn download(api: &ApiClient, id: &str) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    api.waiting_longer(SEARCH_TIME).download(PLAY_RECORDING.call([&id]), &mut bytes).await?;
    Ok(bytes)
}
