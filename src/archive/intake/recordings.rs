//! Uploads of recorders: first the content, then its description, then its hash in the audit log.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use data_encoding::HEXLOWER;
use hydrascale_cluster::AuditEvent;
use hydrascale_peer_proto::archive::v1::{self as pb, Entries, Party};
use hydrascale_proto::state::v1::StreamRecords;
use hydrascale_state::{AUDIT_ARCHIVE_ACTION, Node, State};
use hydrascale_types::uploads::{
    CAST_HEADER_BYTES_MAX, Ending, RECORDING_BYTES_MAX, RecordingHead, RecordingReply,
};
use hydrascale_types::{NodeId, TailnetId, Timestamp, UserId, terminal};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::limits::{Account, Upload};
use super::reports::{CLOCK_TOLERANCE, party_of};
use super::{Intake, Refusal};
use crate::key::INBOX;
use crate::query::{audit_record, audit_target};
use crate::segment::{OBJECT_BYTES, encode_block};
use crate::{Error, TailnetArchive};

/// Maximum size of a body: a recording that does not compress, and its head.
const BODY_BYTES_MAX: usize = RECORDING_BYTES_MAX + (1 << 20);
/// Size that each recording counts in addition, which limits a server's records in the audit log.
const RECORDING_OVERHEAD: u64 = 16 << 10;
/// Maximum lengths of the claims that a list shows, in characters.
const NAME_CHARS_MAX: usize = 128;
const COMMAND_CHARS_MAX: usize = 512;

impl Intake {
    pub(super) async fn take_recording(&self, request: Request) -> Result<RecordingReply, Refusal> {
        let (head, body) = request.into_parts();
        let (state, recorder) = self.authenticate(&head.headers).await?;
        self.store_recording(state, recorder, body).await
    }

    pub(crate) async fn store_recording(
        &self,
        state: Arc<State>,
        recorder: Arc<Node>,
        body: Body,
    ) -> Result<RecordingReply, Refusal> {
        self.limits.take_request(Upload::Recording, recorder.id)?;
        if !self.cluster.policy(&state).await.is_recorder(&recorder.tags) {
            let reason = "this node is no recorder; give it a tag that a rule of the policy names under \"recorder\"";
            return Err(Refusal::new(StatusCode::FORBIDDEN, reason));
        }
        let archive = self.open(Arc::clone(&state))?;
        let (node, now) = (Arc::clone(&recorder), archive.now);
        let decode = move |body: Vec<u8>| prepare(&state, &node, &body, now);
        let (recording, compressed) = self.decode(body, [BODY_BYTES_MAX; 2], decode).await?;
        match archive.find_recording(&recording.id).await?.0 {
            Some(known) if known.sha256 != recording.sha256 => {
                return Err(Refusal::invalid(format!(
                    "the recording {} is archived with other content",
                    known.id
                )));
            }
            // An earlier attempt may have ended before the streams had it.
            Some(known) => self.describe(&archive, known).await?,
            None => self.store(&archive, &recording, &compressed).await?,
        }
        if audit_record(&archive.state, &recording.id).is_none() {
            let event = AuditEvent {
                actor: format!("node {} ({})", recorder.id, recorder.given_name),
                source: None,
                action: AUDIT_ARCHIVE_ACTION.to_owned(),
                target: audit_target(&recording),
            };
            self.cluster.audit_fact(&event).await?;
        }
        Ok(RecordingReply { id: recording.id })
    }

    async fn store(
        &self,
        archive: &TailnetArchive,
        recording: &pb::Recording,
        compressed: &[u8],
    ) -> Result<(), Refusal> {
        let server = recording.server.clone().unwrap_or_default();
        let account = match server.user_id {
            0 => Account::Node(NodeId(server.node_id)),
            user => Account::User(UserId(user)),
        };
        let bytes = compressed.len() as u64 + RECORDING_OVERHEAD;
        self.limits.check_bytes(Upload::Recording, account)?;
        self.report_room(archive).await;
        archive.check_room(bytes).await?;
        for (number, piece) in compressed.chunks(OBJECT_BYTES).enumerate() {
            archive.put(&archive.piece_key(recording, number), piece).await?;
        }
        self.describe(archive, recording.clone()).await?;
        self.limits.charge(Upload::Recording, account, bytes, archive);
        self.archive.metrics().recordings.inc();
        Ok(())
    }

    async fn describe(
        &self,
        archive: &TailnetArchive,
        recording: pb::Recording,
    ) -> Result<(), Error> {
        let server = recording.server.as_ref().map_or(0, |server| server.node_id);
        let blocks = vec![encode_block(
            server,
            &Entries { recordings: vec![recording], ..Entries::default() },
        )?];
        archive.put_blocks(&archive.dir(INBOX), blocks.clone()).await?;
        archive.enqueue(StreamRecords::Sessions, &blocks).await
    }
}

/// Returns the description of an upload, and its content after compression. A recording with an
/// invalid header is still evidence, and is kept without claims.
fn prepare(
    state: &State,
    recorder: &Node,
    body: &[u8],
    now: Timestamp,
) -> Result<(pb::Recording, Vec<u8>), Refusal> {
    let (line, cast) = split_line(body);
    let head: RecordingHead = serde_json::from_slice(line)
        .map_err(|error| Refusal::invalid(format!("invalid head: {error}")))?;
    if head.part == 0 || cast.len() > RECORDING_BYTES_MAX {
        return Err(Refusal::invalid(format!(
            "a recording needs a part from 1, and at most {RECORDING_BYTES_MAX} bytes"
        )));
    }
    if TailnetId::of(head.sender_node) != state.id() {
        return Err(Refusal::invalid("the session was recorded in another tailnet".to_owned()));
    }
    let header = Some(split_line(cast).0).filter(|line| line.len() <= CAST_HEADER_BYTES_MAX);
    let claims: Value =
        header.and_then(|line| serde_json::from_slice(line).ok()).unwrap_or_default();
    let text = |value: &Value, chars_max| printable(value.as_str().unwrap_or_default(), chars_max);
    let ended = head.ended.clamp(Timestamp::from_unix_ms(0), now.saturating_add(CLOCK_TOLERANCE));
    let started = head.started.min(ended);
    let past = state.past_nodes(started.saturating_sub(CLOCK_TOLERANCE));
    let server = past.holder(head.sender_address, Some(NodeId(head.sender_node)), started);
    let source_id = claims["srcNodeID"].as_str().and_then(|id| id.parse().ok());
    let source = source_id.and_then(|id| past.node(NodeId(id), started));
    let unknown = |node: String| Party { node, ..Party::default() };
    // Go writes these fields with their own names.
    let container = ["Namespace", "PodName", "Container"]
        .map(|name| text(&claims["kubernetes"][name], NAME_CHARS_MAX));
    let recording = pb::Recording {
        id: recording_id(recorder.id, &head),
        received_ms: now.unix_ms(),
        source: Some(
            source.map_or_else(|| unknown("unknown".to_owned()), |node| party_of(&past, node)),
        ),
        server: Some(server.map_or_else(
            || unknown(head.sender_address.to_string()),
            |node| party_of(&past, node),
        )),
        local_user: text(&claims["localUser"], NAME_CHARS_MAX),
        container: if claims["kubernetes"].is_object() {
            container.join("/")
        } else {
            String::new()
        },
        command: text(&claims["command"], COMMAND_CHARS_MAX),
        recorder: recorder.given_name.clone(),
        started_ms: started.unix_ms(),
        ended_ms: ended.unix_ms(),
        ending: i32::from(match head.ending {
            Ending::Complete => pb::Ending::Complete,
            Ending::Continued => pb::Ending::Continued,
            Ending::Interrupted => pb::Ending::Interrupted,
        }),
        bytes: cast.len() as u64,
        sha256: HEXLOWER.encode(&Sha256::digest(cast)),
    };
    Ok((recording, zstd::bulk::compress(cast, 0).map_err(Error::from)?))
}

fn split_line(bytes: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}

/// The ID depends on the recorder, so that none can choose the ID of another one's session.
fn recording_id(recorder: NodeId, head: &RecordingHead) -> String {
    let hash =
        blake3::hash(&[recorder.0.to_be_bytes(), head.session.to_be_bytes()].concat()).to_hex();
    if head.part == 1 { format!("{hash:.16}") } else { format!("{hash:.16}.{}", head.part) }
}

fn printable(text: &str, chars_max: usize) -> String {
    let start = String::from_iter(text.chars().take(chars_max));
    terminal::escape(&start, &[]).replace('\n', "\\n").replace('\t', "\\t")
}
