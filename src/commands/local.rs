//! The command `generate`.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use hydrascale_backups::RecoverySecret;
use hydrascale_cli::{Output, Value};
use hydrascale_raft::SealingKeys;
use hydrascale_types::MachinePrivateKey;

use super::man;

#[derive(Debug, Subcommand)]
pub(super) enum GenerateCommand {
    /// Generate and print a private key
    PrivateKey,
    /// Generate a sealing key, which encrypts the cluster's stored secrets
    SealingKey {
        /// Insert the key at the top of this file, readable by its owner only, instead of printing
        /// it
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Generate the secret that encrypts and authenticates backups in a bucket
    RecoverySecret {
        /// Write the secret to this new file instead of printing it
        #[arg(short, long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Write a man page for each command
    Man {
        /// Directory for the pages, such as /usr/local/share/man/man1; it is created if necessary
        #[arg(short, long, value_name = "DIR")]
        dir: PathBuf,
    },
}

pub(super) fn generate(
    command: GenerateCommand,
    program: &str,
    out: &mut Output<'_>,
) -> anyhow::Result<()> {
    match command {
        GenerateCommand::Man { dir } => {
            let pages = man::write(program, &dir)?;
            let dir = dir.display().to_string();
            let sentence = format!("Wrote {pages} man pages to {dir}");
            out.result(&sentence, &Value::object(&[("dir", &dir)]))
        }
        GenerateCommand::PrivateKey => {
            let key = MachinePrivateKey::from_bytes(rand::random()).expose_text();
            out.result(&key, &Value::object(&[("private_key", &key)]))
                .context("cannot print the key")
        }
        GenerateCommand::RecoverySecret { file: None } => {
            let secret = RecoverySecret::generate();
            out.result(&secret, &Value::object(&[("recovery_secret", secret.as_str())]))
        }
        GenerateCommand::RecoverySecret { file: Some(path) } => {
            let file = path.display().to_string();
            create_secret_file(&path).with_context(|| format!("cannot create {file}"))?;
            let sentence = format!(
                "Created {file}: copy it to every replica, and keep a copy outside the cluster"
            );
            out.result(&sentence, &Value::object(&[("file", &file)]))
        }
        GenerateCommand::SealingKey { file: None } => {
            let (_, line) = SealingKeys::new_line();
            let key = line.trim_end();
            out.result(key, &Value::object(&[("sealing_key", key)])).context("cannot print the key")
        }
        GenerateCommand::SealingKey { file: Some(path) } => {
            let id = SealingKeys::add_to_file(&path)?.to_string();
            let path = path.display().to_string();
            let sentence =
                format!("Created key {id}, now the first in {path}: copy it to every replica");
            let members = [("sealing_key_id", id.as_str()), ("file", &path)];
            out.result(&sentence, &Value::object(&members))
        }
    }
}

/// Refuses an existing file, whose secret may be the only way to read earlier backups.
fn create_secret_file(path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    writeln!(file, "{}", RecoverySecret::generate().as_str())?;
    file.sync_all()
}
