//! Switch that enables one of the bugs in this directory. It has an effect only in the patched copy
//! of the sources that `.ci/planted` creates; see `DESIGN.md`.

use std::cell::Cell;
use std::sync::LazyLock;

/// Environment variable with the name of the bug to enable in the whole process.
pub const PLANTED_BUG: &str = "HYDRASCALE_PLANTED_BUG";

/// Name of a bug: the name of its patch, without the extension.
pub type Bug = &'static str;

static PROCESS_BUG: LazyLock<Option<String>> = LazyLock::new(read_environment);

thread_local! {
    static THREAD_BUG: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Enables a bug on this thread. `None` disables it again.
pub fn plant(bug: Option<Bug>) {
    THREAD_BUG.set(bug);
}

/// Returns true if `bug` is enabled on this thread or in this process.
pub fn is_planted(bug: Bug) -> bool {
    THREAD_BUG.get() == Some(bug) || process_bug() == Some(bug)
}

/// Returns the bug that [`PLANTED_BUG`] enables.
pub fn process_bug() -> Option<Bug> {
    PROCESS_BUG.as_deref()
}

#[expect(clippy::print_stderr, reason = "tests recognise a patched server by this line")]
fn read_environment() -> Option<String> {
    let name = std::env::var(PLANTED_BUG).ok().filter(|name| !name.is_empty())?;
    eprintln!("PLANTED BUG: {name} is enabled by {PLANTED_BUG}");
    Some(name)
}
