//! The commands that make a tailnet match a document.
//!
//! Only the handlers know which spellings mean the same. So an item counts as changed if it reads
//! differently after its handler has run on a copy of the state.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_api_types::config::{ConfigChange, TailnetConfig};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::rights::Rights;
use hydrascale_state::{ConfigSection, State, section_area};
use serde_json::json;

use super::items::{Ids, Item, Stored, items};
use super::read;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};

/// Maximum number of items that one request changes. They must fit one log entry.
const CHANGES_MAX: usize = 2000;

/// Treatment of the items that a document does not list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Keep,
    Prune,
    /// Like `Prune`, but an item that cannot be stored is only a difference.
    Check,
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) commands: Vec<Op>,
    pub(super) changes: Vec<ConfigChange>,
    pub(super) unlisted: Vec<String>,
    pub(super) secrets: BTreeMap<String, String>,
    pub(super) warnings: Vec<String>,
}

/// Item to store or to delete.
struct Step {
    item: Item,
    is_deletion: bool,
}

/// Step that has run, or that a check could not run.
struct Done {
    title: String,
    step: Step,
    result: Option<(Vec<Op>, Stored)>,
}

type Items = BTreeMap<String, Item>;

impl Plan {
    /// `reader` has all rights, and only compares.
    pub(super) async fn new(
        call: &Call,
        reader: &Call,
        mut config: TailnetConfig,
        sections: &[ConfigSection],
        mode: Mode,
    ) -> ApiResult<Self> {
        let mut plan = Self::default();
        let state = reader.state();
        let before = read_items(reader, &state, sections)?;
        if let Some(webhooks) = &mut config.webhooks {
            Ids::of(reader, &state)?.label_webhooks(webhooks);
        }
        let steps = plan.steps(&before, items(call, config), mode)?;
        // A caller needs only to read what stays, however the document spells it.
        let needed =
            rehearse(reader, reader, &state, steps, sections, &before, Mode::Check).await?;
        let needed = match mode {
            Mode::Check => needed,
            Mode::Keep | Mode::Prune => {
                for Done { title, step, .. } in &needed {
                    call.caller().require(
                        Rights::write(section_area(step.item.section())),
                        &format!("changing the {title}"),
                    )?;
                }
                let steps = needed.into_iter().map(|done| done.step).collect();
                rehearse(call, reader, &state, steps, sections, &before, mode).await?
            }
        };
        for Done { title, step, result } in needed {
            let action = match (step.is_deletion, before.contains_key(&title)) {
                (true, _) => "delete",
                (false, true) => "update",
                (false, false) => "create",
            };
            let (commands, stored) = result.unwrap_or_default();
            plan.commands.extend(commands);
            plan.warnings.extend(stored.warnings);
            plan.secrets.extend(stored.secret.map(|secret| (title.clone(), secret)));
            plan.changes.push(ConfigChange { action: action.to_owned(), item: title });
        }
        Ok(plan)
    }

    /// Deletions come first, because they free names and let the policy drop its groups.
    fn steps(&mut self, before: &Items, wanted: Vec<Item>, mode: Mode) -> ApiResult<Vec<Step>> {
        let mut titles = BTreeSet::new();
        if let Some(repeated) = wanted.iter().find(|item| !titles.insert(item.title())) {
            return Err(ApiError::bad_request(format!(
                "the {:.200} is listed twice: remove one",
                repeated.title()
            )));
        }
        let mut steps = Vec::new();
        for (title, item) in before.iter().filter(|(title, _)| !titles.contains(*title)) {
            match mode {
                Mode::Keep => self.unlisted.push(title.clone()),
                Mode::Prune | Mode::Check => {
                    steps.push(Step { item: item.clone(), is_deletion: true })
                }
            }
        }
        let differing =
            wanted.into_iter().filter(|item| !is_same(before.get(&item.title()), Some(item)));
        steps.extend(differing.map(|item| Step { item, is_deletion: false }));
        if steps.len() > CHANGES_MAX {
            return Err(ApiError::bad_request(format!(
                "more than {CHANGES_MAX} items differ: apply the document in parts"
            )));
        }
        Ok(steps)
    }
}

/// Runs the steps on a copy of the state, and returns those that have an effect. One that fails is
/// repeated after the others, on which it may depend.
async fn rehearse(
    call: &Call,
    reader: &Call,
    state: &State,
    steps: Vec<Step>,
    sections: &[ConfigSection],
    before: &Items,
    mode: Mode,
) -> ApiResult<Vec<Done>> {
    let copy = call.rehearsal().await;
    let ids = Ids::of(reader, state)?;
    let (mut done, mut pending) = (Vec::new(), steps);
    for is_last_round in [false, true] {
        for step in std::mem::take(&mut pending) {
            let (title, item, next) = (step.item.title(), step.item.clone(), call.next_on(&copy));
            let result = match step.is_deletion {
                true => Box::pin(item.delete(next, &ids)).await.map(|()| Stored::default()),
                false => Box::pin(item.store(next, &ids)).await,
            };
            let commands = copy.take_commands();
            match result {
                Ok(stored) => done.push(Done { title, step, result: Some((commands, stored)) }),
                Err(_) if !is_last_round => pending.push(step),
                Err(_) if mode == Mode::Check => done.push(Done { title, step, result: None }),
                Err(error) => {
                    return Err(
                        error.about(&format!("nothing was changed, because of the {title:.200}"))
                    );
                }
            }
        }
    }
    let after = read_items(reader, &copy.current().state(), sections)?;
    done.retain(|done| {
        done.result.is_none() || !is_same(before.get(&done.title), after.get(&done.title))
    });
    Ok(done)
}

fn read_items(reader: &Call, state: &State, sections: &[ConfigSection]) -> ApiResult<Items> {
    let all = items(reader, read::config(reader, state, sections)?);
    Ok(all.into_iter().map(|item| (item.title(), item)).collect())
}

fn is_same(one: Option<&Item>, other: Option<&Item>) -> bool {
    json!(one) == json!(other)
}
