//! Checks of the inputs that a replica cannot safely start without. All functions block.

use hydrascale_config::Config;
use hydrascale_doctor::{ConfigCheck, check_collisions};
use hydrascale_findings::FindingCode;
use hydrascale_net::clock::now;
use hydrascale_raft::{FEATURE_LEVELS, KeyId, StartError, sealed_under};
use hydrascale_relay::derp::RelayPrivateKey;
use hydrascale_runtime::chain;

use super::{NextStart, Preflight, StartProblem};
use crate::additional::check_base_domain;
use crate::boot::new_cluster::check_start;
use crate::boot::{self, BootError};
use crate::listeners::tls::{Validity, check_tls};
use crate::pipes::refuse_pipe;
use crate::sealing::source;

pub(super) fn check(next: &NextStart, found: &mut Preflight) {
    let config = &next.config;
    match check_start(config) {
        Ok(warnings) => warnings.into_iter().for_each(|warning| found.advise(warning.0)),
        Err(error) => found.fail(error),
    }
    check_sealing_keys(next, found);
    check_certificates(config, found);
    check_ports(config, found);
    check_relay_key(next, found);
    if !next.is_member {
        check_join_credentials(config, found);
    }
    if let Some(Err(error)) = next.state.as_ref().map(|state| check_base_domain(config, state)) {
        found.fail(error);
    }
    match next.requirements.feature_level {
        Some(level) if level > config.cluster.feature_level_max => {
            found.fail(StartProblem::FeatureLevel(level));
        }
        Some(level) if level < FEATURE_LEVELS.min => {
            let path = config.cluster.data_dir.clone();
            found.fail(BootError::from(StartError::Unconverted { path, level }));
        }
        Some(_) | None => {}
    }
}

/// Reads the source again: the keys in memory do not survive a restart.
fn check_sealing_keys(next: &NextStart, found: &mut Preflight) {
    let keys = match source::read(next.config.cluster.sealing_keys.as_ref()) {
        Ok(keys) => keys,
        Err(error) => return found.fail(BootError::from(error)),
    };
    // The two differ after an interrupted rotation.
    let of_noise_key =
        next.state.as_ref().and_then(|state| sealed_under(state.noise_private_key()?));
    let needed = [next.requirements.sealing_key, of_noise_key];
    let is_missing = |id: &KeyId| keys.ids().all(|known| known != *id);
    if let Some(id) = needed.into_iter().flatten().find(is_missing) {
        found.fail(StartProblem::SealingKey(id));
    }
}

/// An expired certificate does not prevent the start, because the quorum may need this replica.
fn check_certificates(config: &Config, found: &mut Preflight) {
    let validities = match check_tls(config) {
        Ok(validities) => validities,
        Err(error) => return found.fail(error),
    };
    found.certificate_expiry = validities.iter().map(|validity| validity.end).min();
    for Validity { key, end, is_overdue, problems } in validities {
        for problem in problems {
            found.warn(FindingCode::InputUnusable, format!("{key}: the certificate {problem}"));
        }
        if end <= now() {
            let problem = format!("{key}: the certificate expired at {end}");
            found.warn(FindingCode::TlsCertificateExpired, problem);
        } else if is_overdue {
            let problem = format!("{key}: the certificate is valid until {end}");
            found.warn(FindingCode::TlsCertificateExpiring, problem);
        }
    }
}

fn check_ports(config: &Config, found: &mut Preflight) {
    let mut collisions = ConfigCheck::default();
    check_collisions(config, &mut collisions);
    for error in collisions.errors {
        found.fail(StartProblem::PortCollision(error));
    }
    for warning in collisions.warnings {
        found.advise(warning);
    }
}

/// The start creates a missing file. A member falls back on a key in its data directory.
fn check_relay_key(next: &NextStart, found: &mut Preflight) {
    let path = next.config.derp.private_key_path.as_deref().filter(|path| path.exists());
    if let Some(Err(error)) = path.map(refuse_pipe) {
        let problem = format!("derp.server.private_key_path: {error}");
        return found.warn(FindingCode::InputUnusable, problem);
    }
    match path.map(RelayPrivateKey::load_or_create) {
        Some(Err(error)) if next.is_member => {
            let problem = format!("derp.server.private_key_path: {}", chain(&error));
            found.warn(FindingCode::InputUnusable, problem);
        }
        Some(Err(error)) => found.fail(error),
        Some(Ok(_)) | None => {}
    }
}

fn check_join_credentials(config: &Config, found: &mut Preflight) {
    let cluster = &config.cluster;
    if let Err(error) = boot::bootstrap(cluster) {
        found.fail(error);
    }
    // A replica with the rejoin secret needs no token.
    if let Some(Err(error)) = cluster.join_token_file.as_deref().map(boot::read_join_token)
        && !boot::rejoin::is_wiped(cluster)
    {
        found.fail(error);
    }
}
