//! DNS: extra records, aliases, profiles, and the public records for certificates and Funnel.

pub(crate) mod aliases;
pub(crate) mod challenges;
pub(crate) mod extra_records;
mod funnel_name;
pub(crate) mod funnel_records;
mod profiles;
