//! Reload of the configuration on SIGHUP.

use std::sync::Arc;

use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, ConfigErrors};
use hydrascale_net::certificate::CertificateError;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_runtime::chain;
use hydrascale_runtime::tasks::joined;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use super::additional::{NestedDomain, check_base_domain};
use crate::listeners::tls::check_tls;

type Apply<C> = Box<dyn Fn(&C) + Send + Sync>;

/// Passes a configuration to the parts that use it, at their start and after each reload.
pub(super) struct Reloader<C = Config> {
    config: Reloadable<C>,
    parts: Vec<Apply<C>>,
}

impl<C> Reloader<C> {
    pub(super) fn new(config: C) -> Self {
        Self { config: config.into(), parts: Vec::new() }
    }

    /// Returns the whole configuration.
    pub(super) fn config(&self) -> Reloadable<C> {
        self.config.clone()
    }

    /// Returns a part of the configuration, which changes only if a reload changes that part.
    pub(super) fn select<T: PartialEq + Send + Sync + 'static>(
        &mut self,
        select: impl Fn(&C) -> T + Send + Sync + 'static,
    ) -> Reloadable<T> {
        let value = Reloadable::from(select(&self.config.get()));
        let shared = value.clone();
        self.apply(move |config| shared.set(select(config)));
        value
    }

    /// Calls `apply` now and after each reload.
    pub(super) fn apply(&mut self, apply: impl Fn(&C) + Send + Sync + 'static) {
        apply(&self.config.get());
        self.parts.push(Box::new(apply));
    }

    /// Passes a new configuration to all parts.
    pub(super) fn replace(&self, config: C) {
        self.parts.iter().for_each(|apply| apply(&config));
        self.config.replace(config);
    }
}

impl Reloader {
    /// Reloads on each request and then notifies `files`, also after a failure: the other files
    /// do not depend on the configuration file.
    pub(super) async fn run(self, cluster: Cluster, requested: Arc<Notify>, files: Arc<Notify>) {
        loop {
            requested.notified().await;
            let old = self.config.get();
            let cluster = cluster.clone();
            let Some(config) = joined(spawn_blocking(move || reload(&old, &cluster)).await) else {
                return;
            };
            self.replace(config);
            files.notify_one();
        }
    }
}

/// Returns the next configuration; that is the old one with the error if the file is invalid.
fn reload(old: &Config, cluster: &Cluster) -> Config {
    let config = match read_and_check(old, cluster) {
        Ok(config) => config,
        Err(error) => {
            let error = chain(&error);
            tracing::error!(error, "cannot reload configuration, keeping the old one");
            let mut config = old.clone();
            config.reload_error = Some(error);
            return config;
        }
    };
    for notice in config.notices.iter().filter(|notice| !old.notices.contains(notice)) {
        tracing::warn!("{notice}");
    }
    for unsupported in &config.unsupported {
        tracing::error!("{unsupported}");
    }
    if !config.pending_keys.is_empty() {
        tracing::warn!(keys = ?config.pending_keys, "changed keys need a restart");
    }
    tracing::info!(keys = ?old.changed_keys(&config), "configuration reloaded");
    config
}

fn read_and_check(old: &Config, cluster: &Cluster) -> Result<Config, ReloadError> {
    let config = old.reload().map_err(ReloadError::Config)?;
    check_base_domain(&config, &cluster.state())?;
    if config.tls != old.tls {
        check_tls(&config)?;
    }
    Ok(config)
}

/// Reason why the old configuration stays in use, in one line.
#[derive(Debug, thiserror::Error)]
enum ReloadError {
    #[error("{}", .0.to_string().replace('\n', "; "))]
    Config(ConfigErrors),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    BaseDomain(#[from] NestedDomain),
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use hydrascale_cluster::testing::{Start as _, Tailnet};
    use hydrascale_config::Environment;

    #[tokio::test]
    async fn an_invalid_file_changes_nothing_and_is_reported_until_it_is_corrected() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.yaml");
        let write = |domain: &str, expiry: &str| {
            let text = format!(
                "server_url: http://hs.test\nprefixes: {{v4: 100.64.0.0/10}}\n\
                 dns: {{base_domain: {domain}, override_local_dns: false}}\n\
                 node: {{ephemeral: {{inactivity_timeout: {expiry}}}}}"
            );
            fs::write(&path, text).unwrap();
        };
        write("one.test", "5m");
        let config = Config::load(&Environment::default(), Some(&path)).unwrap();
        let mut reloader = Reloader::new(config);
        let domain = reloader.select(|config| config.dns.base_domain.clone());
        let warnings = reloader.select(|config| config.summary().warnings);
        let requested = Arc::new(Notify::new());
        let files = Arc::new(Notify::new());
        let (cluster, _control) = Tailnet::builder().start().await;
        cluster.create_tailnet("acme").await;
        let _task = tokio::spawn(reloader.run(cluster, requested.clone(), files.clone()));

        write("two.test", "soon");
        requested.notify_one();
        files.notified().await;
        assert_eq!(*domain.get(), "one.test");
        assert!(warnings.get()[0].contains("inactivity_timeout: \"soon\""));

        write("office.acme.test", "5m");
        requested.notify_one();
        files.notified().await;
        assert_eq!(*domain.get(), "one.test");
        assert!(warnings.get()[0].contains("the base domain of the tailnet acme"));

        write("two.test", "5m");
        requested.notify_one();
        files.notified().await;
        assert_eq!(*domain.get(), "two.test");
        assert_eq!(*warnings.get(), [""; 0]);
    }
}
