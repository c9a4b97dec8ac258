//! The files of one open session. All functions here block.

use std::fs::{self, File};
use std::io;
use std::mem;
use std::net::IpAddr;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use hydrascale_net::clock;
use hydrascale_types::uploads::{
    CAST_HEADER_BYTES_MAX, Ending, RECORDING_BYTES_MAX, RecordingHead,
};
use serde::de::IgnoredAny;

use crate::failure::Failure;
use crate::spool::{Entry, FILE_OVERHEAD, HEAD_BYTES_MAX, Origin, Spool, head_line, private_file};

/// Maximum size of a line with its newline. An SSH server writes at most 200 KiB.
const LINE_BYTES_MAX: u64 = CAST_HEADER_BYTES_MAX as u64;
/// Size of a file above which the next line could exceed the size of an upload.
const ROLLOVER_BYTES: u64 = RECORDING_BYTES_MAX as u64 - LINE_BYTES_MAX - HEAD_BYTES_MAX;

/// Node that sends a session, according to `tailscaled`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sender {
    pub(crate) node: u64,
    pub(crate) address: IpAddr,
    pub(crate) origin: Origin,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    #[error(transparent)]
    Refused(#[from] Failure),
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(crate) struct Recording {
    spool: Arc<Spool>,
    part: Part,
    /// Bytes from the sender, up to the end of the last complete line.
    complete: u64,
    /// Those of them that are durable.
    durable: u64,
}

struct Part {
    origin: Origin,
    head: RecordingHead,
    file: File,
    len: u64,
    /// End of the last complete line.
    line_start: u64,
    /// Place of the cast's header, once it is complete.
    header: Option<Range<u64>>,
    charged: u64,
    is_name_durable: bool,
    /// A later sync could succeed although the data of the failed one is lost.
    has_failed_sync: bool,
}

impl Recording {
    /// Creates the first file, if the sender may start a session.
    pub(crate) fn begin(spool: Arc<Spool>, sender: Sender) -> Result<Self, WriteError> {
        spool.space.lock().admit(sender.node)?;
        let started = clock::now();
        let head = RecordingHead {
            session: rand::random(),
            part: 1,
            sender_node: sender.node,
            sender_address: sender.address,
            started,
            ended: started,
            ending: Ending::Interrupted,
        };
        let part = Part::create(&spool, sender.origin, head, None)?;
        Ok(Self { spool, part, complete: 0, durable: 0 })
    }

    pub(crate) fn session(&self) -> u64 {
        self.part.head.session
    }

    pub(crate) fn has_header(&self) -> bool {
        self.part.header.is_some()
    }

    /// Returns true if the last line is complete.
    pub(crate) fn is_whole(&self) -> bool {
        self.part.len == self.part.line_start
    }

    pub(crate) fn needs_sync(&self) -> bool {
        self.durable < self.complete
    }

    /// Returns the number of the sender's bytes that no crash can lose.
    pub(crate) fn durable(&self) -> u64 {
        self.durable
    }

    /// Writes bytes of the cast. After an error, only [`Self::finish`] may follow.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.is_whole() && self.part.len > ROLLOVER_BYTES {
                self.roll_over()?;
            }
            let part = &mut self.part;
            let line = part.line_start..part.len + piece.len() as u64;
            if line.end - line.start > LINE_BYTES_MAX {
                return Err(Failure::LongLine.into());
            }
            part.write(&self.spool, piece)?;
            if piece.ends_with(b"\n") {
                if part.header.is_none() {
                    check_header(&part.read(&line)?)?;
                    part.header = Some(line.clone());
                }
                part.line_start = line.end;
                self.complete += line.end - line.start;
            }
        }
        Ok(())
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.part.sync(&self.spool)?;
        self.durable = self.complete;
        Ok(())
    }

    /// Queues the last part for its upload, and returns the number of durable bytes. A session
    /// without a header leaves nothing.
    pub(crate) fn finish(self, ending: Ending) -> io::Result<u64> {
        self.part.finish(&self.spool, ending).map(|()| self.complete)
    }

    fn roll_over(&mut self) -> Result<(), WriteError> {
        self.sync()?;
        let old = &self.part;
        let header = old.read(old.header.as_ref().ok_or(Failure::Header)?)?;
        let started = clock::now();
        let head =
            RecordingHead { part: old.head.part + 1, started, ended: started, ..old.head.clone() };
        // A part is `Continued` only if the next one exists.
        let next = Part::create(&self.spool, old.origin, head, Some(&header))?;
        Ok(mem::replace(&mut self.part, next).finish(&self.spool, Ending::Continued)?)
    }
}

impl Part {
    fn create(
        spool: &Spool,
        origin: Origin,
        head: RecordingHead,
        header: Option<&[u8]>,
    ) -> Result<Self, WriteError> {
        let file = private_file().create_new(true).open(spool.open_path(&origin.stem(&head)))?;
        let mut part = Self {
            origin,
            head,
            file,
            len: 0,
            line_start: 0,
            header: None,
            charged: 0,
            is_name_durable: false,
            has_failed_sync: false,
        };
        match part.start(spool, header) {
            Ok(()) => Ok(part),
            Err(error) => {
                part.discard(spool)?;
                Err(error)
            }
        }
    }

    fn start(&mut self, spool: &Spool, header: Option<&[u8]>) -> Result<(), WriteError> {
        self.charge(spool, FILE_OVERHEAD)?;
        self.write(spool, &head_line(&self.head)?)?;
        if let Some(header) = header {
            let start = self.len;
            self.write(spool, header)?;
            self.header = Some(start..self.len);
            self.sync(spool)?;
        }
        self.line_start = self.len;
        Ok(())
    }

    fn charge(&mut self, spool: &Spool, bytes: u64) -> Result<(), Failure> {
        spool.space.lock().take(self.head.sender_node, bytes)?;
        self.charged += bytes;
        Ok(())
    }

    fn write(&mut self, spool: &Spool, bytes: &[u8]) -> Result<(), WriteError> {
        self.charge(spool, bytes.len() as u64)?;
        self.file.write_all_at(bytes, self.len)?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn read(&self, range: &Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; (range.end - range.start) as usize];
        self.file.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes)
    }

    fn sync(&mut self, spool: &Spool) -> io::Result<()> {
        self.file.sync_data().inspect_err(|_| self.has_failed_sync = true)?;
        if !self.is_name_durable {
            spool.sync_dir()?;
            self.is_name_durable = true;
        }
        Ok(())
    }

    /// If the file cannot be renamed, it stays for the next start.
    fn finish(self, spool: &Spool, ending: Ending) -> io::Result<()> {
        if self.header.is_none() {
            return self.discard(spool);
        }
        self.file.set_len(self.line_start)?;
        // What the disk still has is uploaded even if the rest cannot be written.
        let synced = self.file.sync_data().and_then(|()| match self.has_failed_sync {
            true => Err(io::Error::other("an earlier sync has failed")),
            false => Ok(()),
        });
        let entry = Entry {
            stem: self.origin.stem(&self.head),
            ended: clock::now(),
            ending: if synced.is_ok() { ending } else { Ending::Interrupted },
            sender: self.head.sender_node,
            charged: self.charged,
        };
        fs::rename(spool.open_path(&entry.stem), spool.path(&entry))?;
        let renamed = spool.sync_dir();
        spool.queue.push(entry);
        synced.and(renamed)
    }

    fn discard(self, spool: &Spool) -> io::Result<()> {
        fs::remove_file(spool.open_path(&self.origin.stem(&self.head)))?;
        spool.space.lock().release(self.head.sender_node, self.charged);
        Ok(())
    }
}

/// Checks only the form. The fields are claims of the sender, which the archive reads.
fn check_header(line: &[u8]) -> Result<(), Failure> {
    let is_object = line.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(line).is_ok();
    is_object.then_some(()).ok_or(Failure::Header)
}
