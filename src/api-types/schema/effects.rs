//! Schema of the effects of a change.

use utoipa::ToSchema;

/// Effects of a change, as far as the caller may read them.
#[derive(ToSchema)]
pub(crate) struct Effects {
    /// Reasons to ask before the change is made; empty for a routine change.
    risks: Vec<Risk>,
    gained: EffectList,
    lost: EffectList,
    potential: EffectList,
    hosts: EffectList,
    nodes: EffectList,
    netmaps: EffectList,
    /// True if the comparison stopped at its limit, so that effects can be missing.
    incomplete: bool,
    /// True if the caller may not read all kinds of effects.
    filtered: bool,
}

#[derive(ToSchema)]
struct Risk {
    /// Stable name, such as `last_host`. Later versions add codes.
    code: String,
    text: String,
}

#[derive(ToSchema)]
struct EffectList {
    /// The first 50 entries.
    items: Vec<Effect>,
    total: u64,
}

#[derive(ToSchema)]
struct Effect {
    text: String,
}
