//! The `backup:` block: automatic backups by this replica.

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::Reader;

/// Minimum interval: shorter ones would keep a replica busy with backups.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
const KEEP: usize = 7;
pub(crate) const KEEP_MAX: usize = 10_000;

/// Automatic backups to a directory, a bucket, or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// Directory of the backup files (`backup.directory`), on a disk of this replica.
    pub directory: Option<PathBuf>,
    /// Bucket for encrypted backups.
    pub bucket: Option<BucketConfig>,
    /// Interval between backups while nothing changes (`backup.interval`), default 24 h.
    pub interval: Duration,
    /// Minimum number of backups, and of intervals, that are kept (`backup.keep`), default 7.
    pub keep: usize,
}

impl BackupConfig {
    /// Returns `None` if neither a directory nor a bucket is set.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let directory = reader.path("backup.directory");
        let bucket = BucketConfig::read(reader);
        let interval = reader.duration("backup.interval");
        let keep = reader.integer("backup.keep", 1, KEEP_MAX);
        if directory.is_none() && bucket.is_none() {
            if interval.is_some() || keep.is_some() {
                reader.fail_key("backup.directory", "must be set, unless backups go to backup.url");
            }
            return None;
        }
        let interval = interval.unwrap_or(INTERVAL);
        if interval < INTERVAL_MIN {
            reader.fail_key("backup.interval", "must be at least one minute");
        }
        Some(Self { directory, bucket, interval, keep: keep.unwrap_or(KEEP) })
    }
}

/// S3-compatible storage. Its endpoint and credentials come from the `AWS_*` variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketConfig {
    /// Bucket and prefix (`backup.url`), as `s3://BUCKET/PREFIX`.
    pub url: String,
    /// File with the recovery secret (`backup.recovery_secret_file`).
    pub secret_file: PathBuf,
}

impl BucketConfig {
    /// Returns the bucket and the prefix of a valid URL. The prefix may be empty.
    pub fn split_url(url: &str) -> Option<(&str, &str)> {
        let path = url.strip_prefix("s3://")?;
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        let is_name =
            bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        (is_name && !bucket.is_empty() && !prefix.contains(['?', '#'])).then_some((bucket, prefix))
    }

    pub(super) fn parse_url(url: &str) -> Result<String, &'static str> {
        Self::split_url(url)
            .map(|_| url.to_owned())
            .ok_or("must be s3://BUCKET/PREFIX; set the server's address in AWS_ENDPOINT_URL")
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let secret_file = reader.path("backup.recovery_secret_file");
        let url = reader.parse("backup.url", Self::parse_url)?;
        if secret_file.is_none() {
            reader.fail_key(
                "backup.recovery_secret_file",
                "must be set with backup.url; create the file with `hydrascale generate \
                 recovery-secret --file FILE`",
            );
        }
        Some(Self { url, secret_file: secret_file? })
    }
}
