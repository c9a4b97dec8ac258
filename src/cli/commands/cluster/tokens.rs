//! `cluster join-token`, which manages tokens for new replicas. A token is shown once, when it is
//! created.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Subcommand;
use hydrascale_admin::{JoinToken, JoinTokenStatus};
use hydrascale_api_types::Empty;
use hydrascale_api_types::cluster::{
    CREATE_JOIN_TOKEN, CreateJoinToken, CreatedJoinToken, LIST_JOIN_TOKENS, REVOKE_JOIN_TOKEN,
};
use hydrascale_net::clock;
use hydrascale_types::{ReplicaId, Timestamp};

use super::follow::{MemberRef, status};
use crate::context::Context;
use crate::table::Table;
use crate::targets::{Kind, for_each};
use crate::time;

const TOKENS: Kind<JoinTokenStatus> = Kind {
    noun: "join token",
    command: "cluster join-token",
    has_id: |token, text| token.id == text,
    name: |_| "",
};

/// The `cluster join-token` commands.
#[derive(Debug, Subcommand)]
pub enum JoinTokenCommand {
    /// Create a join token for one new replica; it is shown only once
    Create {
        /// Lifetime of the token, such as 30m or 1d; at most 7d
        #[arg(short, long, default_value = "1h")]
        #[arg(value_name = "TIME", value_parser = time::parse_lifetime)]
        expiration: Duration,
    },
    /// List join tokens
    List {
        /// Show only the tokens with these IDs
        #[arg(value_name = "ID")]
        names: Vec<String>,
    },
    /// Revoke unused join tokens
    Revoke {
        /// IDs of the tokens, as shown by `cluster join-token list`
        #[arg(required = true, value_name = "ID")]
        names: Vec<String>,
    },
}

pub(super) async fn run(
    command: JoinTokenCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        JoinTokenCommand::Create { expiration } => {
            let made = create(expiration, None, context).await?;
            let token = made.join_token.parse::<JoinToken>();
            if let Some(note) = token.ok().and_then(|token| local_only(token.addrs())) {
                context.out.note(&note);
            }
            context.out.result(&made.join_token, &made)
        }
        JoinTokenCommand::List { names } => list(&names, context).await,
        JoinTokenCommand::Revoke { names } => {
            for_each(names, context, async |id, context| {
                let answer = revoke(&id, context).await?;
                context.out.result(&format!("Revoked join token {id}"), &answer)
            })
            .await
        }
    }
}

/// Returns a notice if the addresses in a token cannot be reached from another host.
fn local_only(addrs: &[String]) -> Option<String> {
    let is_local = |addr: &String| match addr.parse::<SocketAddr>() {
        Ok(addr) => addr.ip().is_loopback(),
        Err(_) => addr.starts_with("localhost:"),
    };
    addrs.iter().all(is_local).then(|| {
        format!(
            "notice: this token works only on the cluster's own host, because its replicas are at \
             {}; for another host, set cluster.peer_advertise_addr, restart the replica, and \
             create a new token",
            addrs.join(", ")
        )
    })
}

async fn create(
    lifetime: Duration,
    replaces: Option<ReplicaId>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<CreatedJoinToken> {
    let body = CreateJoinToken {
        expiration: None,
        lifetime_ms: Some(time::lifetime_ms(lifetime)),
        replaces,
        setup: false,
    };
    Ok(context.api()?.send(CREATE_JOIN_TOKEN.call([]), &body).await?)
}

/// Creates a join token for the replacement of a replica, then revokes the earlier ones: they
/// cannot be shown again, so a caller that lost a token or its response repeats the command.
pub(super) async fn create_for(
    member: &MemberRef,
    lifetime: Duration,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<CreatedJoinToken> {
    let before = context.api()?.call(LIST_JOIN_TOKENS.call([])).await?;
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

async fn revoke(id: &str, context: &mut Context<'_, '_>) -> anyhow::Result<Empty> {
    Ok(context.api()?.call(REVOKE_JOIN_TOKEN.call([&id])).await?)
}

async fn list(names: &[String], context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.call(LIST_JOIN_TOKENS.call([])).await?;
    let mut tokens = answer.join_tokens;
    TOKENS.retain(&mut tokens, names)?;
    let names = status(context).await.map(|report| report.names()).unwrap_or_default();
    let now = clock::now();
    let mut table = Table::new(&["ID", "Expiration", "State", "Replaces"]);
    for token in &tokens {
        let state = names.apply(&state(token, now));
        let replaces = token.replaces.map(|id| names.get(id));
        table.row([
            token.id.as_str().into(),
            time::expiry_cell(token.expiration),
            state.into(),
            replaces.unwrap_or_default().into(),
        ]);
    }
    context.out.list(&table, &tokens)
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
        let later = r#""expiration":"2025-06-15T12:00:01Z""#;
        let now = r#""expiration":"2025-06-15T12:00:00Z""#;
        assert_eq!(state(later), "open");
        assert_eq!(state(now), "expired");
        assert_eq!(state(&format!(r#"{now},"revoked":true"#)), "revoked");
        let used = state(&format!(r#"{now},"usedBy":4"#));
        assert_eq!(used, "used by replica 4");
    }

    #[test]
    fn a_token_with_only_loopback_addresses_gets_a_notice() {
        let has_notice = |addrs: [&str; 2]| local_only(&addrs.map(str::to_owned)).is_some();
        assert!(has_notice(["127.0.0.1:7443", "localhost:7444"]));
        assert!(!has_notice(["[::1]:7443", "r2.example.com:7443"]));
    }
}
