//! Databases of simulated hosts. A database's directory has only the number of an in-memory engine,
//! so that the database moves or disappears with the directory.

use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use super::{EngineError, SimEngine};

/// File with the number. A start expects that the file `CURRENT` names it, as with RocksDB.
const MANIFEST: &str = "MANIFEST-simulated";

thread_local! {
    static ENGINES: RefCell<Vec<Arc<SimEngine>>> = const { RefCell::new(Vec::new()) };
}

/// Returns the database in `dir`, and creates it if there is none.
pub(crate) fn open(dir: &Path) -> Result<Arc<SimEngine>, EngineError> {
    find(dir)
        .map_or_else(|| store(dir, SimEngine::default()), Ok)
        .map_err(|error| EngineError::new("open", error))
}

/// Returns the database in `dir`.
pub(crate) fn find(dir: &Path) -> Option<Arc<SimEngine>> {
    let number: usize = fs::read_to_string(dir.join(MANIFEST)).ok()?.parse().ok()?;
    ENGINES.with_borrow(|engines| engines.get(number).cloned())
}

/// Makes `engine` the database in `dir`.
pub(crate) fn store(dir: &Path, engine: SimEngine) -> io::Result<Arc<SimEngine>> {
    fs::create_dir_all(dir)?;
    fs::write(dir.join(MANIFEST), ENGINES.with_borrow(Vec::len).to_string())?;
    fs::write(dir.join("CURRENT"), MANIFEST)?;
    let shared = Arc::new(engine);
    ENGINES.with_borrow_mut(|engines| engines.push(Arc::clone(&shared)));
    Ok(shared)
}
