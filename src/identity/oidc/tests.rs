//! Tests through the routes, with tokens that the tests sign.

mod administrators;
mod auth_time;
mod bad_input;
mod diagnosis;
mod fields;
mod guests;
mod last_page;
mod logins;
mod missing;
mod offline;
mod optional;
mod portal;
mod provider;
mod quirks;
mod refresh;
mod refusals;
mod shared_tokens;
mod stored;
