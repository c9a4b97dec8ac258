//! Man pages, generated from the definitions of the commands.

use std::path::Path;

use anyhow::Context as _;
use clap::Command;
use clap_mangen::Man;
use hydrascale_cli::program::{name, tree};

/// Writes a page for `program` and for each command that its help lists. Returns their number.
pub(super) fn write(program: &str, dir: &Path) -> anyhow::Result<usize> {
    let mut root =
        tree::<super::Command>(name(program)).display_name(program).disable_help_subcommand(true);
    root.build();
    std::fs::create_dir_all(dir)
        .and_then(|()| write_pages(&root, dir))
        .with_context(|| format!("cannot write man pages to {}", dir.display()))
}

fn write_pages(command: &Command, dir: &Path) -> std::io::Result<usize> {
    // An empty date needs quotes, or the source takes its place in the title line.
    let page = Man::new(command.clone()).date("\"\"");
    let source = concat!("Hydrascale ", env!("CARGO_PKG_VERSION"));
    page.source(source).generate_to(dir)?;
    let mut pages = 1;
    for below in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        pages += write_pages(below, dir)?;
    }
    Ok(pages)
}
