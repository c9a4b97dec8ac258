//! The `archive` block. Its retention is a setting of each tailnet.

use super::backup::BucketConfig;
use crate::reader::Reader;

/// Default size on the disks of the replicas.
const DISK_MIB: u64 = 10 << 10;
/// Default size in a bucket, which only bounds the bill.
const BUCKET_MIB: u64 = 1 << 20;

/// Place and size of the archive of connections and sessions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveConfig {
    /// Bucket and prefix (`archive.url`); without it, the archive is in the data directories.
    pub url: Option<String>,
    /// Size for all tailnets together (`archive.max_size_mib`).
    pub bytes_max: u64,
}

impl ArchiveConfig {
    pub(crate) fn read(reader: &mut Reader<'_>) -> Self {
        let url = reader.parse("archive.url", BucketConfig::parse_url);
        let usual = if url.is_some() { BUCKET_MIB } else { DISK_MIB };
        let mib = reader.integer("archive.max_size_mib", 1, 1 << 30).unwrap_or(usual);
        Self { url, bytes_max: mib << 20 }
    }
}
