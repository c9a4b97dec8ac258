//! Checks of the files that a configuration names, for `configtest`. Nothing is created or changed.

use hydrascale_config::Config;
use hydrascale_doctor::ConfigCheck;
use hydrascale_identity::oidc;
use hydrascale_raft::Replica;
use hydrascale_relay::derp::RelayPrivateKey;
use hydrascale_runtime::chain;

use crate::policy_file::PolicyFile;
use crate::relay::derp_sources;
use crate::sealing::source;
use crate::{boot, extra_records, relay};

/// Checks all files except certificates and the Noise key, which have checks of their own.
pub async fn check_files(config: &Config) -> ConfigCheck {
    let cluster = &config.cluster;
    let policy = PolicyFile::open(config).await;
    let errors = [
        policy.as_ref().err().map(ToString::to_string),
        source::read(cluster.sealing_keys.as_ref()).err().map(|error| chain(&error)),
        boot::bootstrap(cluster).err().map(|error| chain(&error)),
        check_relay_key(config),
        check_join_token(config),
    ];
    let mut warnings = Vec::from_iter(extra_records::check(config).await);
    warnings.extend(policy.ok().flatten().and_then(|file| file.warning()));
    warnings.extend(derp_sources::check(config).await);
    for provider in &config.oidc.providers {
        if let Err(reason) = oidc::check_client_secret(provider).await {
            warnings.push(format!("{}: {reason}", provider.block()));
        }
    }
    ConfigCheck { errors: errors.into_iter().flatten().collect(), warnings }
}

fn check_relay_key(config: &Config) -> Option<String> {
    let path = Some(relay::key_path(config)).filter(|path| path.exists())?;
    let error = RelayPrivateKey::load_or_create(&path).err()?;
    Some(chain(&error))
}

/// Only a replica without data reads its token.
fn check_join_token(config: &Config) -> Option<String> {
    let path = config.cluster.join_token_file.as_ref()?;
    let is_member = Replica::is_initialised(&config.cluster.data_dir).ok()?;
    let error = boot::read_join_token(path).err().filter(|_| !is_member)?;
    Some(chain(&error))
}
