//! Registration of nodes, interactive logins and SSH checks.

mod admit;
mod admitted;
pub(crate) mod interactive;
mod register;
mod rules;
pub(crate) mod ssh;
