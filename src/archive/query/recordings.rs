//! Descriptions of recordings, and their verified content.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};

use data_encoding::HEXLOWER;
use hydrascale_api_types::archive::{Recording, RecordingDetails, RecordingList};
use hydrascale_backups::ARCHIVE_SUFFIX;
use hydrascale_peer_proto::archive::v1::{self as pb, Block};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_state::{AUDIT_ARCHIVE_ACTION, State};
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::{Ending, RECORDING_BYTES_MAX};
use sha2::{Digest as _, Sha256};

use super::{NodeFilter, UserFilter, check_names, render_party};
use crate::key::{self, DAY, Key, RECORDINGS, SESSIONS};
use crate::segment::{OBJECT_BYTES, decode_block};
use crate::tailnet::by_dir;
use crate::{Error, TailnetArchive};

const SESSION_DIGITS: usize = 16;

/// Recordings to list.
#[derive(Clone, Debug)]
pub struct RecordingFilter {
    /// Node or tag on which the session ran.
    pub server: Option<NodeFilter>,
    /// Account on the server.
    pub local_user: Option<String>,
    /// Person who has logged in.
    pub user: Option<UserFilter>,
    /// Node or tag from which they did.
    pub from: Option<NodeFilter>,
    /// Period that the recording overlaps.
    pub period: [Timestamp; 2],
    /// Maximum number of recordings.
    pub limit: usize,
}

impl RecordingFilter {
    fn matches(&self, recording: &pb::Recording) -> bool {
        let [since_ms, until_ms] = self.period.map(Timestamp::unix_ms);
        let is_at = |filter: &Option<NodeFilter>, party: &Option<pb::Party>| {
            filter
                .as_ref()
                .is_none_or(|node| party.as_ref().is_some_and(|party| node.matches(party)))
        };
        recording.ended_ms >= since_ms
            && recording.started_ms <= until_ms
            && self.local_user.as_ref().is_none_or(|name| *name == recording.local_user)
            && self.user.as_ref().is_none_or(|user| {
                recording.source.as_ref().is_some_and(|party| user.matches(party))
            })
            && is_at(&self.server, &recording.server)
            && is_at(&self.from, &recording.source)
    }
}

/// Recordings by their IDs.
type Found = BTreeMap<String, pb::Recording>;

/// Adds the wanted recordings of some blocks. Of two with one ID, the first to arrive counts.
async fn collect(
    found: &mut Found,
    blocks: Vec<Block>,
    is_wanted: impl Fn(&pb::Recording) -> bool,
) -> Result<(), Error> {
    // Only blocks with reports have names.
    let decode = move || {
        let own = blocks.iter().filter(|block| block.names.is_empty());
        own.map(|block| Ok(decode_block(block)?.recordings)).collect::<io::Result<Vec<_>>>()
    };
    for recording in spawn_blocking(decode).await??.into_iter().flatten().filter(is_wanted) {
        if found.get(&recording.id).is_none_or(|known| recording.received_ms < known.received_ms) {
            found.insert(recording.id.clone(), recording);
        }
    }
    Ok(())
}

/// Returns the session and the part of an ID.
fn split_id(id: &str) -> (&str, u32) {
    id.split_once('.').map_or((id, 1), |(session, part)| (session, part.parse().unwrap_or(0)))
}

impl TailnetArchive {
    /// Lists recordings, the last to end first.
    ///
    /// # Errors
    /// The archive cannot be read, or a name is unknown.
    pub async fn recordings(
        &self,
        filter: &RecordingFilter,
        shows_commands: bool,
    ) -> Result<RecordingList, Error> {
        let mut found = Found::new();
        collect(&mut found, self.inbox().await?, |recording| filter.matches(recording)).await?;
        for (dir, objects) in by_dir(self.list(&self.dir(SESSIONS)).await?).into_iter().rev() {
            let Some(day) = objects.keys().next().and_then(|name| Key::of(name).day()) else {
                continue;
            };
            let end = day.saturating_add(DAY);
            let later =
                found.values().filter(|recording| recording.ended_ms >= end.unix_ms()).count();
            if end <= filter.period[0] || later > filter.limit {
                break;
            }
            collect(&mut found, self.read_dir(&dir, objects).await?, |recording| {
                filter.matches(recording)
            })
            .await?;
        }
        if found.is_empty() {
            check_names(filter.user.as_ref(), filter.server.iter().chain(&filter.from))?;
        }
        let mut all = Vec::from_iter(found.into_values());
        all.sort_by_key(|recording| {
            std::cmp::Reverse((recording.ended_ms, split_id(&recording.id).1))
        });
        self.warn_if_full().await;
        let of_user = filter.user.as_ref().and_then(UserFilter::warning);
        Ok(RecordingList {
            has_more: all.len() > filter.limit,
            recordings: all
                .iter()
                .take(filter.limit)
                .map(|stored| render_recording(stored, shows_commands))
                .collect(),
            warnings: of_user.into_iter().chain(self.warnings()).collect(),
        })
    }

    /// Returns the key of a piece of the compressed content. Other content has other keys.
    pub(crate) fn piece_key(&self, recording: &pb::Recording, piece: usize) -> String {
        let (session, part) = split_id(&recording.id);
        let day = key::day(Timestamp::from_unix_ms(recording.ended_ms));
        let dir = self.dir(RECORDINGS);
        format!("{dir}/{session}/{day}/{part}-{:.16}-{piece}{ARCHIVE_SUFFIX}", recording.sha256)
    }

    /// Returns a recording, and the numbers of all parts of its session. The keys of its content tell
    /// the day of its description.
    pub(crate) async fn find_recording(
        &self,
        id: &str,
    ) -> Result<(Option<pb::Recording>, BTreeSet<u32>), Error> {
        let (session, part) = split_id(id);
        let (mut parts, mut days, mut found) = (BTreeSet::new(), BTreeSet::new(), Found::new());
        if session.len() != SESSION_DIGITS
            || !session.bytes().all(|digit| digit.is_ascii_hexdigit())
        {
            return Ok((None, parts));
        }
        for name in self.list(&format!("{}/{session}", self.dir(RECORDINGS))).await?.keys() {
            let number =
                name.rsplit('/').next().and_then(|file| file.split('-').next()?.parse().ok());
            parts.extend(number);
            days.extend(Key::of(name).day().filter(|_| number == Some(part)));
        }
        if !days.is_empty() {
            collect(&mut found, self.inbox().await?, |recording| recording.id == id).await?;
        }
        for day in days {
            let dir = format!("{}/{}", self.dir(SESSIONS), key::day(day));
            let blocks = self.read_dir(&dir, self.list(&dir).await?).await?;
            collect(&mut found, blocks, |recording| recording.id == id).await?;
        }
        Ok((found.remove(id), parts))
    }

    async fn existing(&self, id: &str) -> Result<(pb::Recording, BTreeSet<u32>), Error> {
        let is_kept = |at_ms: i64| {
            Some(Timestamp::from_unix_ms(at_ms)) > self.cutoff.map(|at| at.saturating_add(2 * DAY))
        };
        match self.find_recording(id).await? {
            (Some(recording), parts) => Ok((recording, parts)),
            (None, _)
                if audit_record(&self.state, id).is_some_and(|record| is_kept(record.at_ms)) =>
            {
                Err(Error::Altered {
                    id: id.to_owned(),
                    reason: "the audit log has it, but the archive does not",
                })
            }
            (None, _) => Err(Error::NoRecording(id.to_owned())),
        }
    }

    /// Describes one recording.
    ///
    /// # Errors
    /// The archive cannot be read, or lacks the recording.
    pub async fn recording(
        &self,
        id: &str,
        shows_commands: bool,
    ) -> Result<RecordingDetails, Error> {
        let (recording, parts) = self.existing(id).await?;
        let session = split_id(id).0;
        let name =
            |part: u32| if part == 1 { session.to_owned() } else { format!("{session}.{part}") };
        Ok(RecordingDetails {
            recording: render_recording(&recording, shows_commands),
            parts: parts.into_iter().map(name).collect(),
            audit_record: audit_record(&self.state, id).map(|record| record.id.to_string()),
        })
    }

    /// Returns the content of a recording, if it has the hash in its description and in the audit log.
    ///
    /// # Errors
    /// The archive cannot be read, or the recording is missing or was changed.
    pub async fn cast(&self, id: &str) -> Result<Vec<u8>, Error> {
        let (recording, _) = self.existing(id).await?;
        let altered = |reason| Error::Altered { id: id.to_owned(), reason };
        if audit_record(&self.state, id)
            .is_some_and(|record| !record.rest.starts_with(&recording.sha256))
        {
            return Err(altered("its hash differs from the one in the audit log"));
        }
        let mut compressed = Vec::new();
        for number in 0..=RECORDING_BYTES_MAX / OBJECT_BYTES + 1 {
            let piece = match self.get(&self.piece_key(&recording, number)).await {
                Err(Error::Damaged(_)) => return Err(altered("its content is not authentic")),
                other => other?.unwrap_or_default(),
            };
            compressed.extend_from_slice(&piece);
            if piece.len() < OBJECT_BYTES {
                break;
            }
        }
        let verify = move || {
            let mut cast = Vec::new();
            let decoder = zstd::Decoder::new(&compressed[..]).ok()?;
            decoder.take(RECORDING_BYTES_MAX as u64).read_to_end(&mut cast).ok()?;
            (HEXLOWER.encode(&Sha256::digest(&cast)) == recording.sha256).then_some(cast)
        };
        spawn_blocking(verify)
            .await?
            .ok_or_else(|| altered("its content is incomplete, or has another hash"))
    }
}

/// The audit record of an upload.
pub(crate) struct AuditedHash<'a> {
    id: u64,
    at_ms: i64,
    /// Its target from the hash on.
    rest: &'a str,
}

pub(crate) fn audit_target(recording: &pb::Recording) -> String {
    let [source, server] =
        [&recording.source, &recording.server].map(|party| party.clone().unwrap_or_default());
    let person = if source.user.is_empty() { source.node } else { source.user };
    let pb::Recording { id, sha256, local_user, .. } = recording;
    format!(
        "{}{sha256}, {person} on node {} ({}) as {local_user}",
        audit_prefix(id),
        server.node_id,
        server.node
    )
}

fn audit_prefix(id: &str) -> String {
    format!("recording {id}, SHA-256 ")
}

/// Returns the first record about the upload of a recording.
pub(crate) fn audit_record<'a>(state: &'a State, id: &str) -> Option<AuditedHash<'a>> {
    let prefix = audit_prefix(id);
    state.audit_log().after(0).find_map(|row| {
        let entry = row
            .entry
            .as_ref()
            .filter(|entry| entry.action == AUDIT_ARCHIVE_ACTION && entry.refusal.is_none())?;
        Some(AuditedHash {
            id: row.id,
            at_ms: row.at_ms,
            rest: entry.target.strip_prefix(&prefix)?,
        })
    })
}

pub(crate) fn render_recording(stored: &pb::Recording, shows_commands: bool) -> Recording {
    let [source, server] = [&stored.source, &stored.server]
        .map(|party| party.as_ref().map(render_party).unwrap_or_default());
    Recording {
        id: stored.id.clone(),
        part: split_id(&stored.id).1,
        source,
        server,
        local_user: stored.local_user.clone(),
        container: stored.container.clone(),
        command: shows_commands.then(|| stored.command.clone()),
        recorder: stored.recorder.clone(),
        started: Timestamp::from_unix_ms(stored.started_ms),
        ended: Timestamp::from_unix_ms(stored.ended_ms),
        ending: match stored.ending() {
            pb::Ending::Complete => Ending::Complete,
            pb::Ending::Continued => Ending::Continued,
            pb::Ending::Interrupted => Ending::Interrupted,
        },
        bytes: stored.bytes,
        sha256: stored.sha256.clone(),
    }
}
