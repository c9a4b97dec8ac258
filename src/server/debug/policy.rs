//! Pages about the policy.

use std::collections::BTreeSet;

use axum::response::IntoResponse;
use serde_json::json;

use super::view::{Rendered, View, json};

pub(super) fn text(view: &View) -> Rendered {
    let text = stored(view).to_owned();
    Ok(if view.wants_json { json(text) } else { text.into_response() })
}

/// Lists the distinct rules that nodes receive. The engine has no filter of the whole tailnet.
pub(super) fn filter(view: &View) -> Rendered {
    let mut seen = BTreeSet::new();
    let rules = view.for_nodes(|node| {
        let mut lines = String::new();
        for rule in view.input.engine.filter(node.id) {
            let line = format!("\n  {},", serde_json::to_string(&rule)?);
            if !seen.contains(&line) {
                lines += &line;
                seen.insert(line);
            }
        }
        Ok(lines)
    })?;
    Ok(json(format!("[{}\n]\n", rules.trim_end_matches(','))))
}

pub(super) fn ssh(view: &View) -> Rendered {
    view.object(|node| {
        let key =
            format!("id:{} hostname:{} givenname:{}", node.id, node.hostname, node.given_name);
        (key, view.input.engine.ssh_policy(node.id))
    })
}

pub(super) fn summary(view: &View) -> Rendered {
    let engine = &view.input.engine;
    let errors = engine.parse_errors().map(ToString::to_string);
    let text = format!(
        "Version: {}\nClasses of nodes with equal peers: {}\nErrors: {}\n\nPolicy:\n{}\n",
        view.input.state.current_policy_version(),
        engine.class_count(),
        errors.as_deref().unwrap_or("none"),
        stored(view),
    );
    Ok(view.either(&json!({"content": text}), text))
}

fn stored(view: &View) -> &str {
    view.input.state.policy().map_or("", |policy| &policy.text)
}
