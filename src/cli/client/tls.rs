//! TLS connections to replicas, verified with the host's certificate authorities, or not verified
//! with `cli.insecure`.

use std::sync::{Arc, OnceLock};

use hydrascale_net::unverified_tls::AcceptAll;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::ServerName;
use tokio_rustls::TlsConnector;

/// Creates TLS connections; loads the certificate authorities for the first one.
pub(super) struct Connector {
    insecure: bool,
    config: OnceLock<Result<Arc<ClientConfig>, String>>,
}

impl Connector {
    pub(super) const fn new(insecure: bool) -> Self {
        Self {
            insecure,
            config: OnceLock::new(),
        }
    }

    pub(super) fn for_host(
        &self,
        host: &str,
    ) -> Result<(TlsConnector, ServerName<'static>), String> {
        let config = self.config.get_or_init(|| build(self.insecure)).clone()?;
        let name = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("{host:?} is not a valid TLS server name"))?;
        Ok((TlsConnector::from(config), name))
    }
}

fn build(insecure: bool) -> Result<Arc<ClientConfig>, String> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let mut config = if insecure {
        let verifier = Arc::new(AcceptAll(provider));
        builder
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth()
    } else {
        builder
            .with_root_certificates(native_roots()?)
            .with_no_client_auth()
    };
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn native_roots() -> Result<RootCertStore, String> {
    let loaded = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(loaded.certs);
    if added == 0 {
        return Err(
            "this host has no certificate authorities: install ca-certificates, or set \
                    cli.insecure"
                .to_owned(),
        );
    }
    Ok(roots)
}
