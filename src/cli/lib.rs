//! Commands that call the REST API of a replica: one module per group of commands, with headscale's
//! command names and output formats.
//!
//! [`ApiClient`] sends the typed endpoints of [`hydrascale_api_types`] over the local socket, or to
//! the first address of a list that answers. All output goes through [`Output`]. The commands
//! that need parts of the server are in the package `commands`.

mod args;
mod client;
mod columns;
pub mod commands;
mod context;
mod csv;
mod effects;
mod enforcement;
mod format;
mod idle;
mod lockout;
mod names;
mod output;
mod plural;
pub mod program;
mod progress;
mod protobuf;
mod stored_login;
mod suggestions;
mod table;
mod targets;
mod time;
mod value;

pub use self::args::{GlobalArgs, Spelling, Switch};
pub use self::client::{AddressError, ApiClient, ClientError};
pub use self::context::Context;
pub use self::effects::render_restore;
pub use self::format::Format;
pub use self::names::Names;
pub use self::output::Output;
pub use self::plural::counted;
pub use self::progress::{Count, Counted, Progress};
pub use self::table::{Cell, Table, TableStyle};
pub use self::value::Value;
