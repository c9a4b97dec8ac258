//! A credential whose revocation was acknowledged never works again, beyond the documented bound.
//!
//! All times count from one origin on one monotonic clock.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Time within which a revoked key stops working for stale reads
/// (`deploy/docs/reference/threat-model.md`).
const KEY_BOUND: Duration = Duration::from_secs(1);
/// Additional time for which a replica without a leader accepts keys for stale reads
/// (`deploy/docs/reference/api.md`).
const STALE_READS: Duration = Duration::from_secs(10);
/// Time for which a replica without a leader starts map streams (`cluster.serve_without_quorum`).
const STALE_MAPS: Duration = Duration::from_secs(15 * 60);

/// Kind of a credential, which determines the bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Works if the API accepts it.
    ApiKey,
    /// Works if it gets a token.
    OauthClient,
    /// Works if the API accepts it.
    OauthToken,
    /// Works if it admits a new node.
    PreAuthKey,
    /// Works if a new map stream gives the node access.
    NodeKey,
}

impl Kind {
    /// Returns the time after the acknowledgement of a revocation in which a successful use may
    /// still start. For `stale`, see [`Use::stale`].
    pub const fn bound(self, stale: bool) -> Duration {
        match self {
            Self::ApiKey | Self::OauthToken if stale => KEY_BOUND.saturating_add(STALE_READS),
            Self::NodeKey if stale => STALE_MAPS,
            // Apply or a linearizable read decides about these, which leaves no time.
            Self::ApiKey
            | Self::OauthToken
            | Self::OauthClient
            | Self::PreAuthKey
            | Self::NodeKey => Duration::ZERO,
        }
    }
}

/// Acknowledged revocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocation {
    /// Kind of the credential.
    pub kind: Kind,
    /// Name of the credential, unique within its kind.
    pub credential: String,
    /// Time at which the caller had the acknowledgement.
    pub acknowledged: Duration,
    /// Earliest start of a restoration that may have taken effect after this revocation. A
    /// restoration with an unknown outcome counts even if it started before the revocation.
    pub restored: Option<Duration>,
}

/// Successful use of a credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Use {
    /// Kind of the credential.
    pub kind: Kind,
    /// Name of the credential.
    pub credential: String,
    /// Time before the request was sent.
    pub started: Duration,
    /// Time at which the caller had the response.
    pub ended: Duration,
    /// True if the request was a stale read, or if a replica without a leader served the map.
    pub stale: bool,
}

/// Use that a revocation should have prevented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LateUse {
    /// The use.
    pub used: Use,
    /// Time from the acknowledgement of the revocation to the start of the use.
    pub after: Duration,
}

impl fmt::Display for LateUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { used, after } = self;
        write!(
            f,
            "{:?} {} worked in a request that started at {:.3?}, {after:.3?} after its revocation \
             was acknowledged; the bound is {:?}",
            used.kind,
            used.credential,
            used.started,
            used.kind.bound(used.stale)
        )
    }
}

/// Returns the uses that started later than the bound after a revocation, and ended before its
/// restoration started.
pub fn check(revocations: &[Revocation], uses: &[Use]) -> Vec<LateUse> {
    let mut by_credential: BTreeMap<_, Vec<&Revocation>> = BTreeMap::new();
    for one in revocations {
        let key = (one.kind, one.credential.as_str());
        by_credential.entry(key).or_default().push(one);
    }
    let late = |used: &Use| {
        let after = by_credential
            .get(&(used.kind, used.credential.as_str()))?
            .iter()
            .filter(|one| one.restored.is_none_or(|restored| used.ended < restored))
            .map(|one| used.started.saturating_sub(one.acknowledged))
            .max()?;
        (after > used.kind.bound(used.stale)).then(|| LateUse { used: used.clone(), after })
    };
    uses.iter().filter_map(late).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if a use of 100 ms from `started_ms` violates a revocation at 10 s.
    fn is_late(kind: Kind, stale: bool, started_ms: u64, restored_ms: Option<u64>) -> bool {
        let revocation = Revocation {
            kind,
            credential: "a".to_owned(),
            acknowledged: Duration::from_secs(10),
            restored: restored_ms.map(Duration::from_millis),
        };
        let used = |credential: &str| Use {
            kind,
            credential: credential.to_owned(),
            started: Duration::from_millis(started_ms),
            ended: Duration::from_millis(started_ms + 100),
            stale,
        };
        let late = check(&[revocation], &[used("a"), used("other")]);
        assert!(late.iter().all(|one| one.used.credential == "a"));
        !late.is_empty()
    }

    #[test]
    fn a_use_that_starts_after_the_bound_is_found() {
        for (kind, stale, last_ms) in [
            (Kind::PreAuthKey, true, 10_000),
            (Kind::NodeKey, false, 10_000),
            (Kind::NodeKey, true, 910_000),
            (Kind::ApiKey, false, 10_000),
            (Kind::OauthToken, true, 21_000),
            (Kind::OauthClient, true, 10_000),
        ] {
            assert!(!is_late(kind, stale, 9_950, None), "{kind:?}");
            assert!(!is_late(kind, stale, last_ms, None), "{kind:?}");
            assert!(is_late(kind, stale, last_ms + 1, None), "{kind:?}");
        }
    }

    #[test]
    fn a_restoration_excuses_only_the_uses_that_end_after_its_start() {
        assert!(is_late(Kind::NodeKey, false, 19_800, Some(20_000)));
        assert!(!is_late(Kind::NodeKey, false, 19_950, Some(20_000)));
        assert!(!is_late(Kind::NodeKey, false, 19_800, Some(5_000)));
    }
}
