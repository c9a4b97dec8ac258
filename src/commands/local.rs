//! The command `generate`.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Subcommand;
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
