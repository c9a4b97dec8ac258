//! Connection to a PostgreSQL server.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_config::PostgresServer;
use hydrascale_net::unverified_tls::AcceptAll;
use hydrascale_raft::chain;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::tables::{Table, Tables};

/// Time limit for the connection to a host that does not answer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for reading all tables; 10,000 nodes are about 20 MB.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs on a thread of its own, so that callers can be inside a runtime or not.
pub(super) fn read(server: &PostgresServer) -> Result<Tables, String> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.map_err(|error| chain(&error))?.block_on(async {
            let read = tokio::time::timeout(READ_TIMEOUT, connect_and_read(server)).await;
            read.map_err(|_| format!("no answer within {READ_TIMEOUT:?}"))?
        })
    };
    let ended = std::thread::scope(|scope| scope.spawn(run).join());
    ended.map_err(|_| "the reader failed".to_owned())?
}

async fn connect_and_read(server: &PostgresServer) -> Result<Tables, String> {
    // As in libpq, only some modes verify the certificate.
    let (mode, verifies) = match server.ssl_mode.as_str() {
        "disable" => (SslMode::Disable, false),
        "allow" | "prefer" => (SslMode::Prefer, false),
        "require" => (SslMode::Require, server.root_certificate.is_some()),
        "verify-ca" | "verify-full" => (SslMode::Require, true),
        other => {
            return Err(format!(
                "unknown sslmode {other:?}; use disable, require or verify-full"
            ));
        }
    };
    let roots = verifies.then(|| roots(server)).transpose()?;
    let tls = tls(roots).map_err(|error| chain(&error))?;
    let mut config = server.connection.clone();
    config.ssl_mode(mode).connect_timeout(CONNECT_TIMEOUT);
    let connected = config.connect(MakeRustlsConnect::new(tls)).await;
    let (client, connection) = connected.map_err(|error| chain(&error))?;
    // The connection ends when the client is dropped.
    let (tables, _) = tokio::join!(read_tables(client), connection);
    tables.map_err(|error| chain(&error))
}

fn roots(server: &PostgresServer) -> Result<RootCertStore, String> {
    let certificates: Vec<_> = match &server.root_certificate {
        Some(path) if path.as_os_str() != "system" => CertificateDer::pem_file_iter(path)
            .and_then(Iterator::collect)
            .map_err(|error| format!("sslrootcert {}: {error}", path.display()))?,
        _ => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Ok(roots)
}

fn tls(roots: Option<RootCertStore>) -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let builder = match roots {
        Some(roots) => builder.with_root_certificates(roots),
        None => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AcceptAll(provider))),
    };
    Ok(builder.with_no_client_auth())
}

async fn read_tables(client: Client) -> Result<Tables, tokio_postgres::Error> {
    let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL TimeZone = 'UTC'; \
                 SET LOCAL DateStyle = 'ISO'; SET LOCAL bytea_output = 'hex'";
    client.batch_execute(begin).await?;
    let mut tables = Tables::default();
    for name in Tables::names() {
        let exists = format!("SELECT 1 WHERE to_regclass('{name}') IS NOT NULL");
        if !query(&client, &exists).await?.rows.is_empty() {
            let table = query(&client, &format!("SELECT * FROM {name}")).await?;
            tables.0.insert(name.to_owned(), table);
        }
    }
    Ok(tables)
}

async fn query(client: &Client, statement: &str) -> Result<Table, tokio_postgres::Error> {
    let mut table = Table::default();
    for message in client.simple_query(statement).await? {
        if let SimpleQueryMessage::RowDescription(columns) = &message {
            table.columns = columns.iter().map(|it| it.name().to_owned()).collect();
        } else if let SimpleQueryMessage::Row(row) = &message {
            let cells = (0..row.len()).map(|at| row.try_get(at).map(|it| it.map(String::from)));
            table.rows.push(cells.collect::<Result<_, _>>()?);
        }
    }
    Ok(table)
}
