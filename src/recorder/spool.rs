//! The directory of recordings that the archive has not confirmed. All functions here block.
//!
//! A file has the form of an upload: a [`RecordingHead`] on one line, and then the cast. Its end is
//! in its name, so that finishing it is atomic and needs no space:
//!
//! | Path | State |
//! |---|---|
//! | `pending/ORIGIN-SESSION-PART.open` | is being written |
//! | `pending/ORIGIN-SESSION-PART.UNIX_MS.ENDING` | waits for its upload |
//! | `rejected/ORIGIN-SESSION-PART.UNIX_MS.ENDING` | was rejected; is tried again at the next start |

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::fs::{
    DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _,
};
use std::path::{Path, PathBuf};

use hydrascale_sidecar::{RequestError, Tailscaled};
use hydrascale_types::Timestamp;
use hydrascale_types::uploads::{Ending, RecordingHead};
use parking_lot::Mutex;

use crate::queue::Queue;
use crate::space::Space;

/// Space that a file counts beyond its bytes. It bounds the number of files.
pub(crate) const FILE_OVERHEAD: u64 = 16 << 10;
/// Maximum size of a [`RecordingHead`] with its newline.
pub(crate) const HEAD_BYTES_MAX: u64 = 1024;
const OPEN: &str = "open";
const ENDINGS: [Ending; 3] = [Ending::Complete, Ending::Continued, Ending::Interrupted];
/// Owner of a file without a valid head. No node has this ID.
const NO_SENDER: u64 = 0;

/// Reason why the spool cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// A directory or a file cannot be created, read or changed.
    #[error("cannot use {}; let this user write to it, or set --spool-dir", path.display())]
    Io {
        /// Path of the directory or the file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// Another process has the lock of this directory.
    #[error("another recorder uses {}; stop it, or set --spool-dir", .0.display())]
    Locked(PathBuf),
}

/// Checksum of the login server under which a session was recorded. It keeps a recording from a
/// tailnet that the host has joined later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin(pub(crate) u32);

impl Origin {
    pub(crate) async fn of(tailscaled: &Tailscaled) -> Result<Self, RequestError> {
        Ok(Self(crc32c::crc32c(tailscaled.login_server().await?.as_bytes())))
    }

    pub(crate) fn stem(self, head: &RecordingHead) -> String {
        format!("{:08x}-{:016x}-{}", self.0, head.session, head.part)
    }

    pub(crate) fn has(self, entry: &Entry) -> bool {
        entry.stem.starts_with(&format!("{:08x}-", self.0))
    }
}

/// Finished part of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// `ORIGIN-SESSION-PART`.
    pub(crate) stem: String,
    pub(crate) ended: Timestamp,
    pub(crate) ending: Ending,
    pub(crate) sender: u64,
    /// Space that it has taken.
    pub(crate) charged: u64,
}

impl Entry {
    pub(crate) fn file_name(&self) -> String {
        format!("{}.{}.{}", self.stem, self.ended.unix_ms(), extension(self.ending))
    }

    fn parse(name: &str) -> Option<Self> {
        let (stem, end) = name.split_once('.')?;
        let (ended, ending) = end.split_once('.')?;
        Some(Self {
            stem: stem.to_owned(),
            ended: Timestamp::from_unix_ms(ended.parse().ok()?),
            ending: ENDINGS.into_iter().find(|known| extension(*known) == ending)?,
            sender: NO_SENDER,
            charged: 0,
        })
    }
}

fn extension(ending: Ending) -> &'static str {
    match ending {
        Ending::Complete => "complete",
        Ending::Continued => "continued",
        Ending::Interrupted => "interrupted",
    }
}

pub(crate) struct Spool {
    pending_dir: PathBuf,
    pub(crate) rejected_dir: PathBuf,
    pub(crate) space: Mutex<Space>,
    pub(crate) queue: Queue,
    pub(crate) rejected: Mutex<Vec<Entry>>,
    _lock: File,
}

impl Spool {
    /// Locks the directory, and queues what an earlier run has left in it.
    pub(crate) fn open(dir: &Path, size: u64) -> Result<Self, SpoolError> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at(dir))?;
        let lock = private_file().create(true).open(dir.join("lock")).map_err(at(dir))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => SpoolError::Locked(dir.to_owned()),
            TryLockError::Error(error) => at(dir)(error),
        })?;
        let spool = Self {
            pending_dir: private_dir(dir.join("pending"))?,
            rejected_dir: private_dir(dir.join("rejected"))?,
            space: Mutex::new(Space::new(size)),
            queue: Queue::default(),
            rejected: Mutex::default(),
            _lock: lock,
        };
        File::open(dir).and_then(|opened| opened.sync_all()).map_err(at(dir))?;
        for name in list(&spool.rejected_dir)? {
            let path = spool.rejected_dir.join(&name);
            if Entry::parse(&name).is_some() {
                fs::rename(&path, spool.pending_dir.join(name)).map_err(at(&path))?;
            }
        }
        let mut entries = Vec::new();
        for name in list(&spool.pending_dir)? {
            entries.extend(spool.recover(&name).map_err(at(&spool.pending_dir.join(name)))?);
        }
        spool.sync_dir().and_then(|()| spool.measure()).map_err(at(dir))?;
        entries.sort_by_key(|entry| entry.ended);
        for entry in entries {
            spool.space.lock().add(entry.sender, entry.charged);
            spool.queue.push(entry);
        }
        Ok(spool)
    }

    /// Returns the entry of a file; `None` if it is no recording, or has no complete header.
    fn recover(&self, name: &str) -> io::Result<Option<Entry>> {
        let entry = match name.split_once('.') {
            Some((stem, OPEN)) => self.interrupt(stem)?,
            Some(_) | None => Entry::parse(name),
        };
        let Some(entry) = entry else { return Ok(None) };
        let file = File::open(self.path(&entry))?;
        let charged = file.metadata()?.len() + FILE_OVERHEAD;
        let sender = match read_head(&mut BufReader::new(file)) {
            Ok(head) => head.sender_node,
            // The upload reports it.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => NO_SENDER,
            Err(error) => return Err(error),
        };
        Ok(Some(Entry { sender, charged, ..entry }))
    }

    /// Finishes a file that was open when its recorder died.
    fn interrupt(&self, stem: &str) -> io::Result<Option<Entry>> {
        let path = self.open_path(stem);
        let bytes = fs::read(&path)?;
        let mut newlines = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
        let _end_of_head = newlines.next();
        let Some((last, _)) = newlines.next_back() else {
            return fs::remove_file(&path).map(|()| None);
        };
        let file = private_file().open(&path)?;
        let metadata = file.metadata()?;
        let ended_ms = metadata.mtime() * 1000 + metadata.mtime_nsec() / 1_000_000;
        let entry = Entry {
            stem: stem.to_owned(),
            ended: Timestamp::from_unix_ms(ended_ms),
            ending: Ending::Interrupted,
            sender: NO_SENDER,
            charged: 0,
        };
        file.set_len(last as u64 + 1)?;
        file.sync_data()?;
        fs::rename(path, self.path(&entry))?;
        tracing::warn!(file = entry.file_name(), "found an interrupted recording");
        Ok(Some(entry))
    }

    pub(crate) fn open_path(&self, stem: &str) -> PathBuf {
        self.pending_dir.join(format!("{stem}.{OPEN}"))
    }

    pub(crate) fn path(&self, entry: &Entry) -> PathBuf {
        self.pending_dir.join(entry.file_name())
    }

    pub(crate) fn sync_dir(&self) -> io::Result<()> {
        File::open(&self.pending_dir)?.sync_all()
    }

    /// Reads the free space of the disk, and forgets the rejected files that were removed.
    pub(crate) fn measure(&self) -> io::Result<()> {
        let rejected = self.rejected.lock().clone();
        for entry in rejected {
            if !self.rejected_dir.join(entry.file_name()).try_exists()? {
                self.rejected.lock().retain(|other| *other != entry);
                self.space.lock().release(entry.sender, entry.charged);
            }
        }
        let disk = rustix::fs::statvfs(&self.pending_dir)?;
        self.space.lock().set_disk_free(disk.f_bavail.saturating_mul(disk.f_frsize));
        Ok(())
    }

    /// Returns the body of the upload. It is the same at each call, so the archive can see a repeat.
    pub(crate) fn load(&self, entry: &Entry) -> io::Result<Vec<u8>> {
        let mut file = BufReader::new(File::open(self.path(entry))?);
        let head = read_head(&mut file)?;
        let ended = entry.ended.max(head.started);
        let mut body = head_line(&RecordingHead { ended, ending: entry.ending, ..head })?;
        file.read_to_end(&mut body)?;
        Ok(body)
    }

    /// Deletes a file that the archive has confirmed, or forgets one that is gone.
    pub(crate) fn remove(&self, entry: &Entry) -> io::Result<()> {
        match fs::remove_file(self.path(entry)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => self.space.lock().release(entry.sender, entry.charged),
        }
        Ok(())
    }

    /// Keeps a rejected file. It still counts towards the share of its sender.
    pub(crate) fn set_aside(&self, entry: &Entry) -> io::Result<()> {
        fs::rename(self.path(entry), self.rejected_dir.join(entry.file_name()))?;
        self.rejected.lock().push(entry.clone());
        Ok(())
    }
}

pub(crate) fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

pub(crate) fn head_line(head: &RecordingHead) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(head)?;
    line.push(b'\n');
    Ok(line)
}

fn read_head(file: &mut BufReader<File>) -> io::Result<RecordingHead> {
    let mut line = Vec::new();
    file.take(HEAD_BYTES_MAX).read_until(b'\n', &mut line)?;
    serde_json::from_slice(&line).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Creates a directory, or takes back the rights that something else has added, as Kubernetes does.
fn private_dir(path: PathBuf) -> Result<PathBuf, SpoolError> {
    fs::create_dir_all(&path).map_err(at(&path))?;
    fs::set_permissions(&path, Permissions::from_mode(0o700)).map_err(at(&path))?;
    Ok(path)
}

fn list(dir: &Path) -> Result<Vec<String>, SpoolError> {
    let entries = fs::read_dir(dir).map_err(at(dir))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect::<io::Result<_>>().map_err(at(dir))
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> SpoolError {
    move |source| SpoolError::Io { path: path.to_owned(), source }
}
