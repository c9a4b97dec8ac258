//! headscale's database (`database:`), which the first start of a new cluster imports.
//!
//! No value is an error here, because a replica with data does not use the database.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::file::Environment;
use crate::reader::Reader;

/// Database of headscale.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeadscaleDatabase {
    /// SQLite file (`database.sqlite.path`) or dump of PostgreSQL, which may not exist.
    File(PathBuf),
    /// PostgreSQL server (`database.type: postgres`).
    Postgres(Box<PostgresServer>),
}

/// Access to a database on a PostgreSQL server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostgresServer {
    /// Address, database, user and password; `Debug` hides the password.
    pub connection: tokio_postgres::Config,
    /// libpq's `sslmode`.
    pub ssl_mode: String,
    /// libpq's `sslrootcert`.
    pub root_certificate: Option<PathBuf>,
}

impl HeadscaleDatabase {
    /// Returns `None` if the configuration names no database. The types are checked elsewhere.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let is_postgres = ["database.type", "db_type"]
            .into_iter()
            .find_map(|key| reader.setting(key))
            .is_some_and(|setting| setting.text() == Some("postgres"));
        if is_postgres {
            return Some(Self::Postgres(Box::new(PostgresServer::read(reader))));
        }
        let path = reader.path("database.sqlite.path");
        path.or_else(|| reader.path("db_path")).map(Self::File)
    }

    /// Parses a path or a `postgres://` URL.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn parse(text: &str, environment: &Environment) -> Result<Self, tokio_postgres::Error> {
        if !text.starts_with("postgres://") && !text.starts_with("postgresql://") {
            return Ok(Self::File(text.into()));
        }
        // The library does not know the parameters that verify a certificate.
        let (base, query) = text.split_once('?').unwrap_or((text, ""));
        let (own, others): (Vec<_>, Vec<_>) = query
            .split('&')
            .partition(|pair| pair.starts_with("sslmode=") || pair.starts_with("sslrootcert="));
        let value = |name: &str| own.iter().find_map(|pair| pair.strip_prefix(name));
        let connection = format!("{base}?{}", others.join("&")).parse()?;
        let mut server = PostgresServer::new(connection, value("sslmode="), environment);
        if let Some(path) = value("sslrootcert=") {
            server.root_certificate = Some(path.into());
        }
        Ok(Self::Postgres(Box::new(server)))
    }

    /// Returns the file.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::File(path) => Some(path),
            Self::Postgres(_) => None,
        }
    }
}

impl fmt::Display for HeadscaleDatabase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{}", path.display()),
            Self::Postgres(server) => {
                let name = server.connection.get_dbname().unwrap_or_default();
                write!(f, "the PostgreSQL database {name:?}")
            }
        }
    }
}

impl PostgresServer {
    /// Takes missing values from the variables of libpq, as headscale does.
    fn new(
        mut connection: tokio_postgres::Config,
        ssl_mode: Option<&str>,
        environment: &Environment,
    ) -> Self {
        if let (None, Some(password)) =
            (connection.get_password(), environment.variable("PGPASSWORD"))
        {
            connection.password(password);
        }
        let ssl_mode = ssl_mode.or_else(|| environment.variable("PGSSLMODE"));
        Self {
            connection,
            ssl_mode: ssl_mode.unwrap_or("prefer").to_owned(),
            root_certificate: environment.variable("PGSSLROOTCERT").map(PathBuf::from),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Self {
        let [host, port, name, user, pass, ssl] = ["host", "port", "name", "user", "pass", "ssl"]
            .map(|key| {
                let settings = [format!("database.postgres.{key}"), format!("db_{key}")]
                    .map(|key| reader.setting(&key));
                let mut texts = settings.iter().flatten().filter_map(|setting| setting.text());
                texts.find(|text| !text.is_empty()).map(String::from)
            });
        let mut connection = tokio_postgres::Config::new();
        if let Some(host) = host {
            connection.host(host);
        }
        if let Some(port @ 1..) = port.and_then(|text| text.parse::<u16>().ok()) {
            connection.port(port);
        }
        if let Some(name) = name {
            connection.dbname(name);
        }
        if let Some(user) = user {
            connection.user(user);
        }
        if let Some(pass) = pass {
            connection.password(pass);
        }
        let ssl = ssl.map(|text| text.to_ascii_lowercase());
        let ssl_mode = match ssl.as_deref() {
            None | Some("false" | "f" | "0") => Some("disable"),
            Some("true" | "t" | "1") => None,
            mode => mode,
        };
        Self::new(connection, ssl_mode, reader.environment())
    }
}
