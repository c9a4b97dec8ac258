//! Invariants of a cluster with several tailnets, after each command.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hydrascale_machine::{Row, RowWrite};
use hydrascale_proto::state::v1::Quota;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Locator, QUOTAS, State, is_in_domain};
use hydrascale_tailnets::{Applied, Tailnets};
use hydrascale_types::TailnetId;

macro_rules! require {
    ($condition:expr, $($violation:tt)*) => {
        if !$condition {
            return Err(format!($($violation)*));
        }
    };
}

/// Rows that result from the writes of all commands.
#[derive(Default)]
pub(super) struct Store(BTreeMap<Bytes, Bytes>);

impl Store {
    pub(super) fn write(&mut self, writes: &[RowWrite]) {
        for write in writes {
            match write {
                RowWrite::Put(row) => self.0.insert(row.key.clone(), row.value.clone()),
                RowWrite::Delete(key) => self.0.remove(key),
            };
        }
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        self.0.iter().map(|(key, value)| Row { key: key.clone(), value: value.clone() })
    }
}

pub(super) fn check(
    before: &Tailnets,
    after: &Tailnets,
    id: TailnetId,
    applied: &Applied,
    store: &Store,
) -> Result<(), String> {
    require!(after.rows().eq(store.rows()), "rows: the stored rows differ from the states");
    let changes = &applied.changes;
    let is_of_operators = changes.of_cluster.is_some() || !changes.first.tailnets.is_empty();
    if is_of_operators || store.0.len().is_multiple_of(8) {
        let loaded = Tailnets::load(store.rows()).map_err(|error| format!("reload: {error}"))?;
        require!(loaded == *after, "reload: the loaded states or their indexes differ");
    }
    for old in before.iter().filter(|tailnet| tailnet.id() != id && !is_of_operators) {
        require!(after.get(old.id()) == Some(old), "isolation: tailnet {} has changed", old.id());
    }
    check_unique(after)?;
    after.iter().try_for_each(|state| {
        check_tailnet(before.get(state.id()).map(AsRef::as_ref), state, after)
    })
}

/// Checks that an operation which was refused for lack of room does not take access away.
pub(super) fn check_refusable(op: &Op) -> Result<(), String> {
    if let Op::Audited(audited) = op {
        let inner = audited.command.as_ref().and_then(|command| command.op.as_ref());
        return inner.map_or(Ok(()), check_refusable);
    }
    let name = op.name();
    let words = ["Delete", "Destroy", "Expir", "Logout", "Policy", "Reject", "Revoke", "Suspend"];
    require!(!words.iter().any(|word| name.contains(word)), "quota: a full tailnet refuses {name}");
    Ok(())
}

/// Checks that a tailnet that stays above its quota gets no more nodes, users or pre-auth keys.
fn check_stored_bytes(old: &State, new: &State) -> Result<(), String> {
    let is_full = |state: &State| {
        state
            .quota(Quota::StoredBytes)
            .is_some_and(|max| state.usage(Quota::StoredBytes) > Some(max))
    };
    let counts =
        |state: &State| [state.node_count(), state.users().count(), state.pre_auth_keys().count()];
    // A new object can take the place of an API key. Its creator row may still raise the usage,
    // because that table is exempt from the quota.
    let has_grown = counts(new) != counts(old)
        && new.api_keys().count() >= old.api_keys().count()
        && counts(new).into_iter().zip(counts(old)).all(|(after, before)| after >= before);
    // An import can make room for a new object by shrinking others.
    let needs_room = new.usage(Quota::StoredBytes) > old.usage(Quota::StoredBytes);
    require!(
        !(is_full(old) && is_full(new) && has_grown && needs_room),
        "quota: tailnet {} grows above stored_bytes",
        new.id()
    );
    Ok(())
}

fn check_unique(all: &Tailnets) -> Result<(), String> {
    let mut keys = BTreeSet::new();
    let mut names = BTreeSet::new();
    for node in all.iter().flat_map(|state| state.nodes()) {
        require!(keys.insert(node.node_key), "unique: node {} has the key of another", node.id);
    }
    let entries = all.first().additional_tailnets();
    for entry in entries.iter() {
        for name in entry.former_names.iter().chain([&entry.name]) {
            require!(names.insert(name), "unique: two tailnets have the name {name}");
            require!(!all.first().is_tailnet_name_reserved(name), "unique: {name} is reserved");
        }
        let mut others = entries.iter().filter(|other| other.id != entry.id);
        require!(
            !others.any(|other| is_in_domain(&other.base_domain, &entry.base_domain)),
            "unique: {} contains another base domain",
            entry.base_domain
        );
    }
    Ok(())
}

fn check_tailnet(old: Option<&State>, state: &State, all: &Tailnets) -> Result<(), String> {
    let id = state.id();
    let mut objects =
        state.nodes().map(|node| node.id.0).chain(state.users().map(|user| user.id.0));
    require!(
        all.is_single() || objects.all(|object| TailnetId::of(object) == id),
        "unique: tailnet {id} has an ID of another"
    );
    for node in state.nodes() {
        require!(
            !state.is_closed() || !node.is_authorized(),
            "closed: node {} has access",
            node.id
        );
        let machine = Locator::Machine(node.machine_key);
        require!(
            all.holders(&machine).any(|tailnet| tailnet.id() == id),
            "index: node {} is not found",
            node.id
        );
    }
    old.map_or(Ok(()), |old| check_stored_bytes(old, state))?;
    // A sign-in is not refused, so that an owner can delete keys.
    let sessions = |state: &State| state.api_keys().filter(|key| key.is_session).count();
    let has_signed_in = old.is_some_and(|old| sessions(state) > sessions(old));
    for (quota, name, _) in QUOTAS {
        if (has_signed_in && quota == Quota::Keys) || quota == Quota::StoredBytes {
            continue;
        }
        let allowed =
            state.quota(quota).map(|max| Some(max).max(old.and_then(|old| old.usage(quota))));
        require!(
            allowed.is_none_or(|allowed| state.usage(quota) <= allowed),
            "quota: tailnet {id} exceeds {name}"
        );
    }
    Ok(())
}
