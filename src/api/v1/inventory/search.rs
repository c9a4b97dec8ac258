//! One page of the nodes that match a query. A page begins after the position of the previous page's
//! last node, so nodes that come or go do not shift it.

use std::cmp::Ordering;
use std::str::FromStr;

use data_encoding::BASE64URL_NOPAD;
use hydrascale_api_types::inventory::{FoundNode, NodePage, SORT_ORDERS};
use hydrascale_api_types::{NodeJson, NodeView};
use hydrascale_state::{Node, State};
use hydrascale_types::Timestamp;

use super::facets;
use super::filter::{Filter, Subject};
use crate::body::Params;
use crate::error::{ApiError, ApiResult};
use crate::v1::nodes::route_table;
use crate::v2::DeviceView;

/// Parameters of a request.
pub(super) struct Search {
    filter: Filter,
    order: Order,
    is_descending: bool,
    limit: usize,
    after: Option<Position>,
    has_facets: bool,
    has_details: bool,
}

impl Search {
    pub(super) fn of(params: &Params, has_details: bool) -> ApiResult<Self> {
        let filter = Filter::parse(params.text("q").unwrap_or_default(), has_details)
            .map_err(|error| ApiError::bad_request(error.to_string()).at("query.q"))?;
        let orders = format!("one of {}", SORT_ORDERS.join(", "));
        let limit = params.parsed::<std::num::NonZeroUsize>("limit", "a number above 0")?;
        let order = params.parsed("sort", &orders)?.unwrap_or(Order::Name);
        let is_descending = params.flag("descending")?;
        let after = params.parsed::<Cursor>("after", "the field next of the previous page")?;
        if after.as_ref().is_some_and(|after| after.sorting != (order as u8, is_descending)) {
            let detail = "after is from a page with another order; keep sort and descending, or \
                          begin again without after";
            return Err(ApiError::bad_request(detail).at("query.after"));
        }
        Ok(Self {
            filter,
            order,
            is_descending,
            limit: limit.map_or(usize::MAX, usize::from),
            after: after.map(|after| after.position),
            has_facets: params.flag("facets")?,
            has_details,
        })
    }

    /// Returns true if the work does not depend on the number of nodes.
    pub(super) fn is_lookup(&self) -> bool {
        self.filter.has_candidates() && !self.has_facets
    }

    /// `sees` selects the nodes that the caller may read.
    pub(super) fn run(
        &self,
        state: &State,
        base_domain: &str,
        now: Timestamp,
        sees: impl Fn(&Node) -> bool,
    ) -> NodePage {
        let has_details = self.has_details;
        let subject =
            |node| sees(node).then_some(Subject { node, state, base_domain, now, has_details });
        let all = || state.nodes().map(AsRef::as_ref);
        let candidates = self.filter.candidates(state).unwrap_or_else(|| all().collect());
        let mut page = NodePage {
            facets: self.has_facets.then(|| facets::count(state, all().filter_map(subject))),
            ..NodePage::default()
        };
        let mut rest = Vec::new();
        for found in
            candidates.into_iter().filter_map(subject).filter(|one| self.filter.matches(one))
        {
            page.matching += 1;
            page.connected += usize::from(found.is_connected());
            page.outdated += usize::from(found.is_outdated());
            let position = self.order.position(&found);
            if self.after.as_ref().is_none_or(|after| self.compare(&position, after).is_gt()) {
                rest.push((position, found.node));
            }
        }
        page.offset = page.matching - rest.len();
        let has_next = rest.len() > self.limit;
        if has_next {
            rest.select_nth_unstable_by(self.limit, |one, other| self.compare(&one.0, &other.0));
            rest.truncate(self.limit);
        }
        rest.sort_unstable_by(|one, other| self.compare(&one.0, &other.0));
        let sorting = (self.order as u8, self.is_descending);
        page.next = rest.last().filter(|_| has_next).map(|(position, _)| position.cursor(sorting));
        let routes = route_table(state, rest.iter().map(|(_, node)| *node));
        let view = DeviceView::complete(state, base_domain);
        let encode = |(_, node)| FoundNode {
            node: NodeJson::new(state, node, NodeView::List(&routes), now),
            device: has_details.then(|| view.device(node)),
        };
        NodePage { nodes: rest.into_iter().map(encode).collect(), ..page }
    }

    fn compare(&self, one: &Position, other: &Position) -> Ordering {
        if self.is_descending { other.cmp(one) } else { one.cmp(other) }
    }
}

#[derive(Clone, Copy)]
enum Order {
    Name,
    Id,
    Owner,
    Address,
    System,
    /// Connected nodes first, then the ones that were seen last.
    LastSeen,
    Expiry,
}

impl FromStr for Order {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        let all = [
            Self::Name,
            Self::Id,
            Self::Owner,
            Self::Address,
            Self::System,
            Self::LastSeen,
            Self::Expiry,
        ];
        SORT_ORDERS
            .iter()
            .zip(all)
            .find_map(|(known, order)| (*known == name).then_some(order))
            .ok_or(())
    }
}

impl Order {
    fn position(self, subject: &Subject<'_>) -> Position {
        let node = subject.node;
        let (number, text) = match self {
            Self::Name => (0, String::new()),
            Self::Id => {
                return Position {
                    number: 0,
                    text: String::new(),
                    name: String::new(),
                    id: node.id.0,
                };
            }
            Self::Owner => {
                (0, subject.owner().map_or_else(|| node.tags.join(","), |user| user.name.clone()))
            }
            Self::Address => match node.ipv4 {
                Some(address) => (address.to_bits().into(), String::new()),
                None => (
                    i64::MAX,
                    node.ipv6.map(|address| address.to_bits().to_string()).unwrap_or_default(),
                ),
            },
            Self::System => (0, format!("{} {}", subject.system(), subject.version())),
            Self::LastSeen if subject.is_connected() => (i64::MIN, String::new()),
            Self::LastSeen => {
                let seen_at = subject.state.disconnected_since(node);
                (seen_at.map_or(i64::MAX, Timestamp::unix_ms).saturating_neg(), String::new())
            }
            Self::Expiry => (node.expires_at.map_or(i64::MAX, Timestamp::unix_ms), String::new()),
        };
        Position { number, text: natural(&text), name: natural(&node.given_name), id: node.id.0 }
    }
}

/// Place of a node in an order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    number: i64,
    text: String,
    name: String,
    id: u64,
}

impl Position {
    fn cursor(&self, sorting: (u8, bool)) -> String {
        let json = serde_json::json!([sorting, self.number, self.text, self.name, self.id]);
        BASE64URL_NOPAD.encode(json.to_string().as_bytes())
    }
}

/// Value of `after`.
struct Cursor {
    /// The order of its page, and true if that was descending.
    sorting: (u8, bool),
    position: Position,
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(cursor: &str) -> Result<Self, ()> {
        let json = BASE64URL_NOPAD.decode(cursor.as_bytes()).map_err(drop)?;
        let (sorting, number, text, name, id) = serde_json::from_slice(&json).map_err(drop)?;
        Ok(Self { sorting, position: Position { number, text, name, id } })
    }
}

/// Returns a key that sorts without regard to case, and puts `host-9` before `host-10`.
fn natural(text: &str) -> String {
    /// Length up to which a text counts, so that a client's long one does not enlarge a cursor.
    const CHARS_MAX: usize = 128;
    let mut key = String::with_capacity(text.len().min(CHARS_MAX) * 2);
    let mut was_digit = false;
    for (at, char) in text.char_indices().take(CHARS_MAX) {
        if char.is_ascii_digit() && !was_digit {
            // A number starts with its length.
            let digits = text[at..].bytes().take_while(u8::is_ascii_digit).take(CHARS_MAX).count();
            key.extend(['0', char::from(u8::try_from(digits).unwrap_or(u8::MAX))]);
        }
        was_digit = char.is_ascii_digit();
        key.extend(char.to_lowercase());
    }
    key
}
