//! Tags of access tokens. A token with several tags refers to them by their positions in its
//! client's list, so its size does not depend on their length.

use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow};

use crate::apply::txn::Txn;

/// Position of a tag that the client has lost. A client has at most 128 tags.
const LOST: u8 = u8::MAX;

/// Returns the tags of a token of this client.
pub fn token_tags<'a>(
    token: &'a OauthTokenRow,
    client: &'a OauthClientRow,
) -> impl Iterator<Item = &'a String> {
    let positions = token.client_tags.iter();
    positions.filter_map(|position| client.tags.get(usize::from(*position))).chain(&token.tags)
}

impl Txn<'_> {
    /// Stores a new token, with positions in place of its client's tags.
    pub(super) fn put_new_token(&mut self, mut token: OauthTokenRow) {
        if token.tags.len() > 1
            && let Some(client) = self.state.oauth_client(&token.client_id)
        {
            token.client_tags =
                token.tags.iter().filter_map(|tag| position_in(client, tag)).collect();
            token.tags.retain(|tag| position_in(client, tag).is_none());
            token.tags.shrink_to_fit();
        }
        self.put(token);
    }

    /// Updates the positions in a client's tokens after its tags have changed from `old_tags`.
    pub(crate) fn move_token_tags(&mut self, client_id: &str, old_tags: &[String]) {
        let Some(client) = self.state.oauth_client(client_id).filter(|new| new.tags != old_tags)
        else {
            return;
        };
        let positions = Vec::from_iter(old_tags.iter().map(|tag| position_in(client, tag)));
        let moved = |old: &u8| positions.get(usize::from(*old)).copied().flatten().unwrap_or(LOST);
        let prefixes = self.state.index.oauth_tokens_by_client.get(client_id.to_owned());
        let tokens: Vec<OauthTokenRow> = prefixes
            .filter_map(|prefix| self.state.oauth_token(prefix))
            .filter(|token| !token.client_tags.is_empty())
            .cloned()
            .collect();
        for mut token in tokens {
            token.client_tags = token.client_tags.iter().map(moved).collect();
            self.put(token);
        }
    }
}

fn position_in(client: &OauthClientRow, tag: &str) -> Option<u8> {
    client.tags.binary_search_by_key(&tag, String::as_str).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::caller::Credential;
    use hydrascale_proto::state::v1::import_step::Change;
    use hydrascale_proto::state::v1::{
        CreateOauthToken, ImportRows, ImportStep, OauthClientRow, UpdateOauthClient,
    };

    use crate::Authority;
    use crate::testing::Tailnet;
    use crate::testing::oauth::{client, prefix};
    use crate::testing::op::owned;

    #[test]
    fn a_token_does_not_copy_the_long_tags_of_its_client() {
        let tags = Vec::from_iter((0..128).map(|number| format!("tag:a{number:0200}")));
        let mut net = Tailnet::builder().with(client(1)).with(set_tags(tags.clone())).build();
        let before = net.state.stored_bytes();
        net.ok(token(tags.clone()));
        assert!(net.state.stored_bytes() - before < 1000);
        assert!(authority(&net).tags().unwrap().iter().eq(&tags));
    }

    #[test]
    fn a_token_loses_tags_with_its_client_and_gains_none() {
        let tags = owned(&["tag:b", "tag:d"]);
        let mut net = Tailnet::builder().with(client(1)).with(set_tags(tags.clone())).build();
        net.ok(token(tags));
        net.ok(set_tags(owned(&["tag:a", "tag:c", "tag:d"])));
        assert_eq!(Vec::from_iter(authority(&net).tags().unwrap()), ["tag:d"]);
        net.ok(set_tags(Vec::new()));
        assert!(authority(&net).is_limited());
    }

    #[test]
    fn importing_a_client_again_gives_its_tokens_no_other_tags() {
        let tags = owned(&["tag:b", "tag:d"]);
        let mut net = Tailnet::builder().with(client(1)).with(set_tags(tags.clone())).build();
        net.ok(token(tags));
        let mut row = OauthClientRow::clone(net.state.oauth_client(&prefix(1)).unwrap());
        row.tags = owned(&["tag:a", "tag:c", "tag:d"]);
        let change = Change::OauthClient(row);
        let replaces = net.state.replaced_digest(&change).into();
        let step = ImportStep { change: Some(change), replaces, ..Default::default() };
        net.ok(ImportRows { steps: vec![step] });
        assert_eq!(Vec::from_iter(authority(&net).tags().unwrap()), ["tag:d"]);
    }

    fn set_tags(tags: Vec<String>) -> UpdateOauthClient {
        UpdateOauthClient {
            id: prefix(1),
            scopes: owned(&["auth_keys"]),
            tags,
            ..Default::default()
        }
    }

    fn token(tags: Vec<String>) -> CreateOauthToken {
        CreateOauthToken {
            prefix: prefix(2),
            secret_hash: vec![2; 32].into(),
            client_id: prefix(1),
            scopes: owned(&["auth_keys"]),
            tags,
            ..Default::default()
        }
    }

    fn authority(net: &Tailnet) -> Authority {
        Authority::of_caller(&net.state, Some(&Credential::OauthToken(prefix(2)))).unwrap()
    }
}
