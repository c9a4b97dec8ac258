//! PostgreSQL server that requires TLS and a password.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::PathBuf;

use anyhow::{Result, ensure};
use hydrascale_kit::log::Mark;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, certificate};
use tokio::process::Command;

use super::server::STEP_LIMIT;

pub(super) const URL: &str = "postgres://headscale:secret@127.0.0.1:5433/postgres";
/// The same in headscale's configuration.
pub(super) const CONFIG: &str = "database: {type: postgres, postgres: \
    {host: 127.0.0.1, port: 5433, name: postgres, user: headscale, pass: secret, ssl: true}}";
/// ID of the unprivileged user of Debian: the server refuses to run as root.
const USER: u32 = 65534;
/// The time zone gives Go's zero time an unusual form in dumps.
const SETTINGS: &str = "port = 5433\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\n\
    ssl = on\nssl_cert_file = '../tls.pem'\nssl_key_file = '../tls.pem'\nfsync = off\n\
    timezone = 'America/New_York'\ndynamic_shared_memory_type = mmap\n";

pub(super) struct Postgres {
    dir: PathBuf,
    _process: Process,
}

impl Postgres {
    /// Starts a server with the rows of a fixture for SQLite.
    pub(super) async fn start(context: &Context, fixture: &str) -> Result<Self> {
        let dir = context.scratch().join("postgres");
        fs::create_dir(&dir)?;
        fs::write(dir.join("password"), "secret")?;
        certificate::make(&dir, "127.0.0.1")?;
        fs::set_permissions(certificate::both(&dir), fs::Permissions::from_mode(0o600))?;
        for path in [&dir, &certificate::both(&dir)] {
            chown(path, Some(USER), None)?;
        }
        let unprivileged = |name| {
            let mut command = program(name);
            command.uid(USER).gid(USER).current_dir(&dir).args(["-D", "data"]);
            command
        };
        run(unprivileged("initdb").args([
            "--no-sync",
            "--username=headscale",
            "--pwfile=password",
        ]))
        .await?;
        fs::write(dir.join("data/postgresql.conf"), SETTINGS)?;
        fs::write(dir.join("data/pg_hba.conf"), "hostssl all all all scram-sha-256\n")?;
        let process =
            Process::start("postgres", unprivileged("postgres"), &dir.join("postgres.log"))?;
        let is_ready = |line: &str| line.contains("ready to accept connections");
        process.log().wait_for("PostgreSQL is ready", Mark::START, STEP_LIMIT, is_ready).await?;
        let rows = fixture
            .replace(" datetime", " timestamptz")
            .replace(" numeric", " boolean")
            .replace(" blob", " bytea");
        run(program("psql").args([URL, "-c", &rows])).await?;
        Ok(Self { dir, _process: process })
    }

    pub(super) fn certificate(&self) -> PathBuf {
        certificate::both(&self.dir)
    }

    /// Returns the path of a new dump.
    pub(super) async fn dump(&self, format: &str) -> Result<String> {
        let path = self.dir.join(format).display().to_string();
        run(program("pg_dump").args([URL, "--format", format, "--file", &path])).await?;
        Ok(path)
    }
}

fn program(name: &str) -> Command {
    let mut command = Command::new(Program::Postgres.path().join(name));
    command.env_clear();
    command
}

async fn run(command: &mut Command) -> Result<()> {
    let done = command.output().await?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    Ok(())
}
