//! Data directory of a replica whose configuration does not name one, such as a configuration of
//! headscale.
//!
//! Containers for headscale mount the directory of its database and no other one, so a new replica
//! keeps its state there.

use std::path::{Path, PathBuf};

use crate::reader::Reader;

const KEY: &str = "cluster.data_dir";
/// Default of `cluster.data_dir` if there is no directory of headscale.
const DEFAULT: &str = "/var/lib/hydrascale";
/// Name of the data directory in headscale's directory: the data directory contains no files of
/// other programs.
const NAME: &str = "hydrascale";

/// Content of a directory that may be the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirContent {
    /// No replica.
    Nothing,
    /// Data of a replica.
    Replica,
    /// Unreadable or damaged: the start of the replica reports the error.
    Unreadable,
}

/// Reads `cluster.data_dir`. Without it, a directory that contains a replica is used: the default
/// one, or the one beside `headscale_file`. `explicit` is true if there is a `cluster:` block.
pub(crate) fn read(
    reader: &mut Reader<'_>,
    headscale_file: Option<&Path>,
    explicit: bool,
) -> PathBuf {
    if let Some(path) = reader.path(KEY) {
        return path;
    }
    let default = Path::new(DEFAULT);
    let Some(dir) = headscale_file.and_then(Path::parent) else {
        return default.to_owned();
    };
    let beside = dir.join(NAME);
    // The systemd unit makes all other directories read-only.
    let is_unit = reader.environment().variable("STATE_DIRECTORY") == Some(DEFAULT);
    match choose(
        (default, reader.environment().content_of(default)),
        (beside.as_path(), reader.environment().content_of(&beside)),
        explicit || is_unit,
    ) {
        Ok(chosen) => chosen.to_owned(),
        Err(problem) => {
            reader.fail_key(KEY, problem);
            default.to_owned()
        }
    }
}

/// Chooses between the default directory and the one beside headscale's files.
fn choose<'a>(
    (default, in_default): (&'a Path, DirContent),
    (beside, in_beside): (&'a Path, DirContent),
    prefers_default: bool,
) -> Result<&'a Path, TwoReplicas> {
    match (in_default, in_beside) {
        (DirContent::Replica, DirContent::Replica) => {
            Err(TwoReplicas { default: default.to_owned(), beside: beside.to_owned() })
        }
        (DirContent::Replica, _) => Ok(default),
        (_, DirContent::Replica) => Ok(beside),
        // It may contain a replica, which must not be replaced by an empty one.
        (DirContent::Unreadable, _) => Ok(default),
        (DirContent::Nothing, _) if prefers_default => Ok(default),
        (DirContent::Nothing, _) => Ok(beside),
    }
}

/// Error of [`choose`]: both directories contain a replica.
#[derive(Debug, thiserror::Error)]
#[error(
    "is missing, but {} and {} both contain the data of a replica; set it to the directory to use",
    default.display(),
    beside.display()
)]
struct TwoReplicas {
    default: PathBuf,
    beside: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_found_where_it_was_written_and_new_data_goes_beside_headscales() {
        use DirContent::{Nothing, Replica, Unreadable};
        let (default, beside) = (Path::new("/default"), Path::new("/lib/hydrascale"));
        for (in_default, in_beside, prefers_default, expected) in [
            (Nothing, Nothing, false, Some(beside)),
            (Nothing, Replica, false, Some(beside)),
            (Replica, Nothing, false, Some(default)),
            (Replica, Unreadable, false, Some(default)),
            (Unreadable, Nothing, false, Some(default)),
            (Unreadable, Replica, false, Some(beside)),
            (Nothing, Unreadable, false, Some(beside)),
            (Replica, Replica, false, None),
            // A `cluster:` block that is added later does not hide the data.
            (Nothing, Replica, true, Some(beside)),
            (Nothing, Nothing, true, Some(default)),
            (Nothing, Unreadable, true, Some(default)),
            (Replica, Replica, true, None),
        ] {
            let chosen = choose((default, in_default), (beside, in_beside), prefers_default);
            let case = format!("{in_default:?}, {in_beside:?}, {prefers_default}: {chosen:?}");
            assert_eq!(chosen.as_ref().ok().copied(), expected, "{case}");
            if let Err(problem) = chosen {
                assert!(problem.to_string().contains("/default and /lib/hydrascale"), "{case}");
            }
        }
    }
}
