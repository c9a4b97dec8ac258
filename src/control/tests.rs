//! End-to-end tests: a client that speaks the whole protocol to one or more replicas.

mod c2n;
mod hostile;
mod https;
mod identity;
mod imported_keys;
mod lock;
mod logins;
mod logs;
mod map;
mod plain;
mod register;
mod reports;
mod session;
mod ssh;
mod tags;
