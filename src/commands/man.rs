//! Man pages, generated from the definitions of the commands.

use std::path::Path;

use anyhow::Context as _;
use clap::Command;
use clap_mangen::Man;
use hydrascale_cli::program::{name, tree};

/// Writes a page for `program` and for each command that its help lists. Returns their number.
pub(super) fn write(program: &str, folder: &Path) -> anyhow::Result<usize> {
    let mut root =
        tree::<super::Command>(name(program)).display_name(program).disable_help_subcommand(true);
    root.build();
    std::fs::create_dir_all(folder)
        .and_then(|()| write_pages(&root, folder))
        .with_context(|| format!("cannot write man pages to {}", folder.display()))
}

fn write_pages(command: &Command, folder: &Path) -> std::io::Result<usize> {
    // An empty date needs quotes, or the source takes its place in the title line.
    let page = Man::new(command.clone()).date("\"\"");
    let source = concat!("Hydrascale ", env!("CARGO_PKG_VERSION"));
    page.source(source).generate_to(folder)?;
    let mut pages = 1;
    for below in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        pages += write_pages(below, folder)?;
    }
    Ok(pages)
}
