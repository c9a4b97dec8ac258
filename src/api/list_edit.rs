//! Change of a list of a node: a replacement, or additions and removals that keep the other items.

use hydrascale_proto::state::v1::KeepOthers;

use super::error::ApiError;

pub(super) struct ListEdit {
    /// The whole list; with `keep`, the added items.
    pub(super) items: Vec<String>,
    pub(super) keep: Option<KeepOthers>,
}

impl ListEdit {
    pub(super) const fn replace(items: Vec<String>) -> Self {
        Self { items, keep: None }
    }

    pub(super) fn of_body(
        all: Option<Vec<String>>,
        add: Vec<String>,
        remove: Vec<String>,
    ) -> Result<Self, ApiError> {
        if add.is_empty() && remove.is_empty() {
            return Ok(Self::replace(all.unwrap_or_default()));
        }
        if all.is_some() {
            let detail = "send either the whole list, or `add` and `remove`";
            return Err(ApiError::bad_request(detail).at("body"));
        }
        Ok(Self { items: add, keep: Some(KeepOthers { except: remove }) })
    }

    /// Returns the text for the audit log.
    pub(super) fn describe(&self, list: &str) -> String {
        let items = self.items.join(" ");
        match &self.keep {
            None => format!("{list} [{items}]"),
            Some(keep) => format!("{list} added [{items}], removed [{}]", keep.except.join(" ")),
        }
    }
}
