//! Settings, time and keys of the tailnet, and its replicas and relays.

use bytes::Bytes;
use hydrascale_machine::{FEATURE_LEVELS, ReplicaId};
use hydrascale_proto::state::v1;
use hydrascale_state::Replica;
use serde_json::{Map, Value, json};

use super::draw::{DAY_MS, Draw, Drawn, MINUTE_MS, Needs};

/// Invented replicas have the IDs from this one on, which no simulated cluster reaches.
const FIRST_REPLICA: u64 = 1000;

impl<'a> Draw<'a> {
    pub(super) fn init_tailnet(&self) -> Drawn<v1::InitTailnet> {
        Ok(v1::InitTailnet {
            settings: Some(self.settings()),
            noise_private_key: self.bytes(),
            secret_pepper: self.bytes(),
        })
    }

    pub(super) fn update_settings(&self) -> Drawn<v1::UpdateSettings> {
        let settings = Some(self.settings());
        Ok(v1::UpdateSettings { settings })
    }

    fn settings(&self) -> v1::Settings {
        let usual = v1::Settings {
            ipv4_prefix: "100.64.0.0/10".into(),
            ipv6_prefix: "fd7a:115c:a1e0::/48".into(),
            stream_grace_ms: 10_000,
            replica_grace_ms: 25_000,
            ..Default::default()
        };
        let mut settings = self.state.settings().map_or(usual, Into::into);
        if !self.mix.is_for_cluster && self.chance(50) {
            let ipv4 = ["100.64.0.0/10", "100.64.0.0/28", "100.100.100.96/29", ""];
            let ipv6 = ["fd7a:115c:a1e0::/48", "fd7a:115c:a1e0::/124", ""];
            (settings.ipv4_prefix, settings.ipv6_prefix) = (self.text(&ipv4), self.text(&ipv6));
            settings.stream_grace_ms = self.one_of([0, 10_000, 10 * MINUTE_MS]);
            settings.replica_grace_ms = self.one_of([0, 25_000, 10 * MINUTE_MS]);
        }
        v1::Settings {
            random_allocation: self.chance(30),
            ephemeral_inactivity_ms: self.one_of([20_000, 2 * MINUTE_MS, DAY_MS]),
            node_expiry_ms: self.maybe(50, || self.lifetime_ms()).unwrap_or(0),
            login_ttl_ms: self.one_of([MINUTE_MS, 15 * MINUTE_MS]),
            nodes_per_user_max: self.one_of([0, 0, 0, 3]),
            nodes_per_key_max: self.one_of([0, 0, 0, 2]),
            prune_after_ms: self.one_of([0, DAY_MS]),
            reuses_names: self.chance(60),
            max_lifetimes: self.maybe(20, || v1::MaxLifetimes {
                auth_key_ms: self.one_of([0, 60 * DAY_MS]),
                client_secret_ms: self.one_of([0, 60 * DAY_MS]),
                ..Default::default()
            }),
            values: Vec::from_iter(self.maybe(20, || v1::SettingValue {
                key: self.text(&["taildrop.enabled", "auto_update.enabled"]),
                value: self.one_of([0, 1]),
            })),
            ..settings
        }
    }

    pub(super) fn change_settings(&self) -> Drawn<v1::ChangeSettings> {
        let changes = self.several(3, || self.setting_change());
        Ok(v1::ChangeSettings { changes, keeps_limits: self.chance(30) })
    }

    fn setting_change(&self) -> v1::SettingChange {
        let switch = [0, 1, 1];
        let lifetime = [0, 60 * DAY_MS, 400 * DAY_MS];
        let (key, values) = self.one_of([
            ("access_history.max_age", lifetime),
            ("auto_update.enabled", switch),
            ("device_approval", [0, 0, 1]),
            ("max_lifetime.api_v2", lifetime),
            ("max_lifetime.auth_key", lifetime),
            ("member_page", switch),
            ("node.client_version.minimum", [0, 1, 0x0001_0002_0000]),
            ("node.ephemeral.inactivity_timeout", [0, 2 * MINUTE_MS, DAY_MS]),
            ("node.ephemeral.reuse_names", switch),
            ("node.expiry", [0, DAY_MS, 60 * DAY_MS]),
            ("node.max_per_user", [0, 3, 50]),
            ("node.prune_after", [0, MINUTE_MS, DAY_MS]),
            ("node.expiry_sso_only", switch),
            ("node.routes.regional", switch),
            ("posture.collect_serial_numbers", [1, 1, 0]),
            ("preauth_keys.max_nodes", [0, 2, 50]),
            ("prefixes.allocation", switch),
            ("taildrop.enabled", switch),
            ("tuning.register_cache_expiration", [0, MINUTE_MS, 15 * MINUTE_MS]),
        ]);
        v1::SettingChange { key: key.to_owned(), value: self.maybe(60, || self.one_of(values)) }
    }

    pub(super) fn override_settings(&self) -> Drawn<v1::OverrideSettings> {
        Ok(v1::OverrideSettings {
            member_page: self.maybe(20, || self.chance(70)),
            reset: self.chance(30),
            auto_update: self.maybe(50, || self.chance(50)),
            node_expiry_ms: self.maybe(50, || self.one_of([0, self.lifetime_ms()])),
            device_approval: self.maybe(30, || self.chance(40)),
        })
    }

    pub(super) fn set_device_approval(&self) -> Drawn<v1::SetDeviceApproval> {
        let required = self.chance(40);
        Ok(v1::SetDeviceApproval { required })
    }

    pub(super) fn tick(&self) -> Drawn<v1::Tick> {
        Ok(v1::Tick {})
    }

    pub(super) fn reset_time(&self) -> Drawn<v1::ResetTime> {
        let step = match self.mix.is_for_cluster {
            true => self.range(0..=2000),
            false => self.one_of([1, self.lifetime_ms(), self.lifetime_ms(), 400 * DAY_MS]),
        };
        let time_ms = match self.chance(60) {
            true => self.now.unix_ms().saturating_sub_unsigned(step),
            false => self.now.unix_ms().saturating_add_unsigned(step),
        };
        Ok(v1::ResetTime { time_ms })
    }

    pub(super) fn record_running_time(&self) -> Drawn<v1::RecordRunningTime> {
        let durations = [1000, MINUTE_MS, 8 * DAY_MS];
        Ok(v1::RecordRunningTime {
            from_ms: self.now.unix_ms().saturating_sub_unsigned(self.one_of(durations)),
            elapsed_ms: self.one_of(durations),
        })
    }

    pub(super) fn reseal_noise_key(&self) -> Drawn<v1::ResealNoiseKey> {
        let stored = self.state.noise_private_key().unwrap_or_default();
        Ok(v1::ResealNoiseKey {
            noise_private_key: self.noise_key(),
            replaces_digest: Bytes::copy_from_slice(blake3::hash(stored).as_bytes()),
        })
    }

    pub(super) fn noise_key(&self) -> Bytes {
        match self.state.noise_private_key() {
            Some(stored) if self.mix.is_for_cluster => Bytes::copy_from_slice(stored),
            Some(_) | None => self.bytes(),
        }
    }

    pub(super) fn init_token_key(&self) -> Drawn<v1::InitTokenKey> {
        let id = format!("{:x}", self.number());
        let key = v1::TokenKey {
            public_jwk: json!({"kty": "EC", "kid": id}).to_string(),
            id,
            encrypted_private_key: self.bytes(),
        };
        Ok(v1::InitTokenKey { key: Some(key) })
    }

    pub(super) fn retire_token_key(&self) -> Drawn<v1::RetireTokenKey> {
        let revoke = self.chance(40);
        Ok(v1::RetireTokenKey { revoke })
    }

    pub(super) fn set_stored_provider(&self) -> Drawn<v1::SetStoredProvider> {
        let provider = self.maybe(70, || v1::StoredProviderRow {
            settings: json!({"issuer": "https://id.example", "client_id": "vpn"}).to_string(),
            client_secret: self.bytes(),
        });
        Ok(v1::SetStoredProvider { provider })
    }

    pub(super) fn set_alarm(&self) -> Drawn<v1::SetAlarm> {
        Ok(v1::SetAlarm {
            subject: self.text(&["DNS provider", "webhook 1", "identity provider"]),
            text: self.text(&["", "no answer", "status 500"]),
            code: self.text(&["", "", "webhook_failing"]),
            remedy: self.text(&["", "", "repair the endpoint"]),
        })
    }

    pub(super) fn is_invented(&self, id: ReplicaId) -> bool {
        (FIRST_REPLICA..FIRST_REPLICA + self.generator.invented_replicas.get()).contains(&id.0)
    }

    fn invented_replicas(&self) -> impl Iterator<Item = &'a Replica> {
        let replicas = self.state.replicas().map(|replica| &**replica);
        replicas.filter(|replica| self.is_invented(replica.id))
    }

    pub(super) fn replica(&self) -> Drawn<&'a Replica> {
        let replica = self.pick(self.invented_replicas());
        replica.ok_or(Needs("ReplicaUp"))
    }

    pub(super) fn replica_id(&self) -> Drawn<u64> {
        self.id(self.invented_replicas().map(|replica| replica.id.0), "ReplicaUp")
    }

    pub(super) fn replica_up(&self) -> Drawn<v1::ReplicaUp> {
        let is_enough = self.invented_replicas().count() >= self.range(1..=3);
        let (replica_id, incarnation) = match self.replica() {
            Ok(old) if is_enough => (old.id.0, old.incarnation.saturating_add(self.range(0..=1))),
            Ok(_) | Err(_) => {
                let count = &self.generator.invented_replicas;
                (FIRST_REPLICA + count.replace(count.get() + 1), 1)
            }
        };
        let relay = || v1::Relay {
            wanted_region_id: self.one_of([0, 0, 901, 950]),
            hostname: format!("derp{replica_id}.example.com"),
            ipv4: self.text(&["", "192.0.2.1"]),
            ipv6: "none".into(),
            derp_port: 443,
            stun_port: self.one_of([3478, -1]),
            public_key: self.bytes(),
            ..Default::default()
        };
        Ok(v1::ReplicaUp {
            replica_id,
            incarnation,
            name: format!("invented-{replica_id}"),
            version: "0.1.0".into(),
            level_min: FEATURE_LEVELS.min,
            level_max: FEATURE_LEVELS.max,
            config_digest: "digest".into(),
            relay: self.maybe(80, relay),
            config: self.maybe(30, || v1::ConfigSummary {
                warnings: self.texts(50, &["the certificate expires soon"]),
                values: self
                    .texts(50, &["oidc.issuer", "oidc.roles.admin"])
                    .into_iter()
                    .map(|key| v1::ConfigValue { key, text: "set".into() })
                    .collect(),
                findings: Vec::from_iter(self.maybe(30, || v1::ConfigFinding {
                    code: "config_reload_failed".into(),
                    ..Default::default()
                })),
                ..Default::default()
            }),
        })
    }

    pub(super) fn replica_down(&self) -> Drawn<v1::ReplicaDown> {
        let replica = self.replica()?;
        let silence = self.range(0..40_000);
        let heard = self.now.unix_ms().saturating_sub_unsigned(silence);
        Ok(v1::ReplicaDown {
            replica_id: replica.id.0,
            incarnation: replica.incarnation,
            last_heard_ms: self.maybe(50, || heard),
            silence_ms: self.maybe(70, || silence),
        })
    }

    pub(super) fn remove_replica(&self) -> Drawn<v1::RemoveReplica> {
        let replica_id = self.replica_id()?;
        Ok(v1::RemoveReplica { replica_id })
    }

    pub(super) fn drain_replica(&self) -> Drawn<v1::DrainReplica> {
        Ok(v1::DrainReplica { replica_id: self.replica_id()?, drained: self.chance(50) })
    }

    pub(super) fn lock_restart(&self) -> Drawn<v1::LockRestart> {
        let starts = self.state.replica_starts().wrapping_sub(u64::from(self.chance(20)));
        Ok(v1::LockRestart { replica_id: self.replica_id()?, starts })
    }

    pub(super) fn replica_stopping(&self) -> Drawn<v1::ReplicaStopping> {
        let replica = self.replica()?;
        Ok(v1::ReplicaStopping { replica_id: replica.id.0, incarnation: replica.incarnation })
    }

    pub(super) fn set_relay_silent(&self) -> Drawn<v1::SetRelaySilent> {
        Ok(v1::SetRelaySilent { replica_id: self.replica_id()?, silent: self.chance(60) })
    }

    pub(super) fn set_derp_sources(&self) -> Drawn<v1::SetDerpSources> {
        let region = |id: u16| {
            let host = self.text(&["a.relay.example", "b.relay.example"]);
            let relay = json!({"Name": format!("{id}a"), "RegionID": id, "HostName": host});
            let region = json!({"RegionID": id, "RegionCode": format!("r{id}"), "Nodes": [relay]});
            (id.to_string(), self.maybe(85, || region).unwrap_or_default())
        };
        let source = |name: String| {
            let ids = self.subset(50, [1, 2, 900, 901]);
            let regions: Map<String, Value> = ids.into_iter().map(region).collect();
            let regions_json = Value::Object(regions).to_string();
            v1::DerpSource { name, regions_json }
        };
        let names = self.texts(60, &["https://relay.example/map", "derp.yaml"]);
        let sources = names.into_iter().map(source).collect();
        Ok(v1::SetDerpSources { sources })
    }
}
