//! The command `version`.

use hydrascale_config::OutputForm;
use hydrascale_net::version::{HEADSCALE_API, HEADSCALE_CLI, VersionInfo};

use crate::Output;

/// Prints the version of the program. Called as `headscale`, it is the version of the release whose
/// output the commands have, because scripts choose the format by it.
pub(super) fn print(
    name: &str,
    form: Option<OutputForm>,
    out: &mut Output<'_>,
) -> anyhow::Result<()> {
    let info = VersionInfo::of_program();
    let platform = format!("{}/{}", info.toolchain.os, info.toolchain.arch);
    if name != "headscale" {
        return out
            .result(&format!("{name} version {}\nbuilt for: {platform}", info.version), &info);
    }
    let info = info.as_headscale(match form {
        Some(OutputForm::RestApi) => HEADSCALE_API,
        Some(OutputForm::Protobuf) | None => HEADSCALE_CLI,
    });
    // headscale's lines. A build has no commit and no time, so that equal sources give an equal file.
    let text =
        format!("{name} version {}\ncommit: \nbuild time: \nbuilt with:  {platform}", info.version);
    out.result(&text, &info)
}
