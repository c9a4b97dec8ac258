//! `cluster join-token`, which manages tokens for new replicas. A token is shown once, when it is
//! created.

use std::time::Duration;

use clap::Subcommand;
use hydrascale_api_types::cluster::{CreateJoinToken, JoinTokens};
use hydrascale_core::types::{ReplicaId, Timestamp};
use hydrascale_raft::JoinTokenStatus;

use super::super::args::parse_duration;
use super::super::client::escape;
use super::super::context::Context;
use super::super::table::Table;
use super::super::time;
use super::super::value::Value;
use super::follow::MemberRef;

const TOKENS: &str = "/cluster/join-token";

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum JoinTokenCommand {
    /// Create a join token for one new replica; it is shown only once
    #[command(visible_aliases = ["c", "new"])]
    Create {
        /// Lifetime of the token, such as 30m or 1d; at most 7d
        #[arg(short, long, default_value = "1h", value_parser = parse_duration)]
        expiration: Duration,
    },
    /// List join tokens
    #[command(visible_alias = "ls")]
    List,
    /// Revoke an unused join token
    Revoke {
        /// Id of the token, as shown by `cluster join-token list`
        id: String,
    },
}

pub(super) async fn run(
    command: JoinTokenCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        JoinTokenCommand::Create { expiration } => {
            let made = create(expiration, None, context).await?;
            context.out.result(&made.text("joinToken"), &made)
        }
        JoinTokenCommand::List => list(context).await,
        JoinTokenCommand::Revoke { id } => {
            let answer = revoke(&id, context).await?;
            context.out.result("Join token revoked", &answer)
        }
    }
}

async fn create(
    lifetime: Duration,
    replaces: Option<ReplicaId>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Value> {
    let body = CreateJoinToken {
        expiration: None,
        lifetime_ms: Some(time::lifetime_ms(lifetime)),
        replaces,
    };
    let body = serde_json::to_value(body)?;
    Ok(context.api()?.post(TOKENS, body).await?)
}

/// Creates a join token for the replacement of a replica, then revokes the earlier ones: they
/// cannot be shown again, so a caller that lost a token or its response repeats the command.
pub(super) async fn create_for(
    member: &MemberRef,
    lifetime: Duration,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<Value> {
    let before: JoinTokens = context.api()?.get(TOKENS).await?.decode()?;
    let made = create(lifetime, Some(member.id), context).await?;
    // Expired tokens are included: only the cluster's clock decides which have expired.
    let is_open = |token: &JoinTokenStatus| {
        token.replaces == Some(member.id) && token.used_by.is_none() && !token.revoked
    };
    for older in before.join_tokens.into_iter().filter(is_open) {
        let id = older.id;
        let note = match revoke(&id, context).await {
            Ok(_) => format!(
                "join token {id} for the replacement of {}, valid until {}, is revoked: use the \
                 new one instead",
                member.label,
                time::format(older.expiration)
            ),
            // The new token is shown only once, so an error here must not prevent that.
            Err(error) => format!("join token {id} is not revoked: {error:#}"),
        };
        context.out.note(&note);
    }
    Ok(made)
}

async fn revoke(id: &str, context: &mut Context<'_, '_>) -> anyhow::Result<Value> {
    let path = format!("{TOKENS}/{}", escape(id));
    Ok(context.api()?.delete(&path).await?)
}

async fn list(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get(TOKENS).await?;
    let (tokens, now) = (answer.decode::<JoinTokens>()?.join_tokens, time::now());
    let mut table = Table::new(&["ID", "Expiration", "State", "Replaces"]);
    for token in tokens {
        let state = state(&token, now);
        let replaces = token.replaces.map(|id| id.to_string());
        table.row([
            token.id.into(),
            time::expiry_cell(token.expiration),
            state.into(),
            replaces.unwrap_or_default().into(),
        ]);
    }
    context.out.list(&table, answer.get("joinTokens"))
}

/// Returns the state of a token as text.
fn state(token: &JoinTokenStatus, now: Timestamp) -> String {
    if let Some(id) = token.used_by {
        format!("used by replica {id}")
    } else if token.revoked {
        "revoked".to_owned()
    } else if token.expiration <= now {
        "expired".to_owned()
    } else {
        "open".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_token_is_not_listed_as_open() {
        let now: Timestamp = "2025-06-15T12:00:00Z".parse().unwrap();
        let state = |members: &str| {
            let token = format!("{{{members}}}");
            state(&serde_json::from_str(&token).unwrap(), now)
        };
        let (later, now) = (
            r#""expiration":"2025-06-15T12:00:01Z""#,
            r#""expiration":"2025-06-15T12:00:00Z""#,
        );
        assert_eq!(state(later), "open");
        assert_eq!(state(now), "expired");
        assert_eq!(state(&format!(r#"{now},"revoked":true"#)), "revoked");
        let used = state(&format!(r#"{now},"usedBy":4"#));
        assert_eq!(used, "used by replica 4");
    }
}
