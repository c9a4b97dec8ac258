//! Requests of the attacker to the APIs.

use std::sync::{LazyLock, OnceLock};

use hydrascale_net::clock::block_on_paused;

use super::dice::Dice;
use super::knowledge::Exchange;
use super::oracle::{Kind, Step};
use super::replica::Replica;
use super::world::{World, prefix_of};

/// Starts of the lines that [`World::use_undo`] sends.
const UNDO_REQUESTS: [&str; 5] = [
    "POST /v1/undo",
    r#"POST /v1/undo {"record""#,
    "POST /v1/deleted/",
    "POST /v1/deleted/node",
    "GET",
];

/// Line of `routes.txt`.
struct Template {
    weight: u64,
    /// Scopes of which the request needs one; empty if the route changes nothing of others.
    scopes: Vec<&'static str>,
    request: &'static str,
}

impl Template {
    fn is_for(&self, route: &str) -> bool {
        let target = self.request.split([' ', '?']).take(2);
        let has = target.flat_map(|part| part.split('/'));
        let due = route.split(' ').flat_map(|part| part.split('/'));
        has.clone().count() == due.clone().count()
            && has.zip(due).all(|(has, due)| has == due || due.starts_with('{'))
    }

    /// Returns false on an older commit that lacks the route.
    fn has_route(&self) -> bool {
        declared().iter().any(|route| self.is_for(route))
    }
}

static TEMPLATES: LazyLock<Vec<Template>> = LazyLock::new(|| {
    let lines = include_str!("routes.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let template = |line: &'static str| {
        let (weight, rest) = line.split_once(' ').unwrap();
        let (scopes, request) = rest.split_once(' ').unwrap();
        Template {
            weight: weight.parse().unwrap(),
            scopes: scopes.split(',').filter(|scope| *scope != "-").collect(),
            request,
        }
    };
    lines.map(template).collect()
});

/// Returns each route that the APIs declare, as `METHOD PATH` with placeholders such as `{id}`.
fn declared() -> &'static [String] {
    static ROUTES: OnceLock<Vec<String>> = OnceLock::new();
    let read = async {
        let replica = Replica::start().await;
        let mut routes = Vec::new();
        for version in ["v1", "v2"] {
            let document = replica.must(&format!("GET /{version}/openapi.json")).await;
            for (path, methods) in document["paths"].as_object().unwrap() {
                let path = path.strip_prefix("/api").unwrap();
                let methods = methods.as_object().unwrap().keys();
                routes.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
            }
        }
        routes
    };
    // On a thread of its own, so that the first seed is like the others.
    ROUTES.get_or_init(|| std::thread::spawn(|| block_on_paused(Box::pin(read))).join().unwrap())
}

impl World {
    pub(super) async fn use_api(&mut self) -> Option<Step> {
        let state = self.replica.state();
        let is_valid = |secret: &&String| {
            let prefix = prefix_of(secret);
            let token = state.oauth_token(prefix);
            token.is_some_and(|token| token.expires_at_ms > self.replica.now().unix_ms())
                || state
                    .api_key_by_prefix(prefix)
                    .is_some_and(|key| !key.is_expired(self.replica.now()))
        };
        // The key of a sign-in link is the only one that lives for minutes.
        let is_link = |secret: &str| {
            let key = state.api_key_by_prefix(prefix_of(secret));
            key.is_some_and(|key| key.expires_at < Some(self.after(600)))
        };
        let bearers = || self.attacker.secrets(&["hskey-api-", "hskey-oauthtok-"]);
        let valid = self.dice.pick(bearers().filter(is_valid));
        let any = self.dice.pick(bearers()).filter(|_| self.dice.chance(5));
        let client = self.dice.pick(self.attacker.secrets(&["hskey-client-"]));
        let decision =
            self.dice.pick(0..self.oracle.decisions.len()).filter(|_| self.dice.chance(12));
        let person = self.oracle.given.person;
        let reversal = decision.and_then(|index| self.oracle.decisions[index].reversal(person));
        let (secret, request, scopes) = match (any.or(valid), client) {
            (bearer, Some(client)) if bearer.is_none() || self.dice.chance(12) => {
                (client, self.token_request(client), &[][..])
            }
            (Some(link), _) if is_link(link) && self.dice.chance(70) => {
                (link, "POST /v1/session".to_owned(), &[][..])
            }
            (Some(bearer), _) if self.dice.chance(4) => (bearer, self.read_request(), &[][..]),
            (Some(bearer), _) if reversal.is_some() => {
                let (request, scopes) = reversal?;
                (bearer, request, scopes)
            }
            (bearer, _) => {
                let template = self.template(bearer?.starts_with("hskey-api-"));
                template.has_route().then_some(())?;
                (bearer?, self.fill(template.request), &template.scopes[..])
            }
        };
        let secret = secret.clone();
        let is_write = !request.starts_with("GET") && !request.contains("/oauth/");
        let sent = if is_write && self.dice.chance(15) { as_dry_run(&request) } else { request };
        Some(self.send(secret, &sent, scopes).await)
    }

    /// Sends an undo, a restore or a report. Among all routes, these would too rarely find an object.
    pub(super) async fn use_undo(&mut self) -> Option<Step> {
        let state = self.replica.state();
        let keys = self.attacker.secrets(&["hskey-api-"]);
        let secret = self
            .dice
            .pick(keys.filter(|key| state.api_key_by_prefix(prefix_of(key)).is_some()))?
            .clone();
        let start = self.dice.of(&UNDO_REQUESTS);
        let templates =
            Vec::from_iter(TEMPLATES.iter().filter(|template| template.request.starts_with(start)));
        let template = self.dice.of(&templates);
        let request = self.fill(template.request);
        let is_dry_run = start != "GET" && self.dice.chance(20);
        let sent = if is_dry_run { as_dry_run(&request) } else { request };
        Some(self.send(secret, &sent, &template.scopes).await)
    }

    async fn send(&mut self, secret: String, request: &str, scopes: &'static [&str]) -> Step {
        let (status, response) = self.replica.call(&secret, request).await;
        self.harvest(&response);
        let name = secret.rsplit_once('-').map_or("", |(name, _)| name);
        let text = format!("{name}: {:.200}: {status}", request.replace(&secret, "SECRET"));
        let kind = match status {
            _ if request.contains("/dry-run/") => Kind::Failed,
            ..300 => Kind::Request { secret, scopes, is_v2: request.contains(" /v2/") },
            403 => Kind::Refused,
            400..500 if status != 401 && !scopes.is_empty() && !request.starts_with("GET") => {
                Kind::Refused
            }
            _ => Kind::Failed,
        };
        let exchange = Exchange { request: request.to_owned(), scopes, status, response };
        Step { kind, text, exchange: Some(exchange) }
    }

    /// Returns a request, mostly one for which the attacker has a scope. Each seed prefers some.
    fn template(&self, allows_v1: bool) -> &'static Template {
        let given = &self.oracle.given;
        let favourites = Dice::new(self.seed, u64::MAX);
        let is_hopeful = self.dice.chance(85);
        let weighted = TEMPLATES.iter().enumerate().flat_map(|(place, template)| {
            let is_of_person = [" /v1/me/", " /v1/access/request"]
                .iter()
                .any(|path| template.request.contains(path));
            let has_hope = (template.scopes.iter().any(|scope| given.has(scope))
                || is_of_person && given.person.is_some())
                && (allows_v1 || template.request.contains(" /v2/"));
            let weight = template.weight * favourites.of(&[1, 1, 4]);
            let weight = if is_hopeful { weight * u64::from(has_hope) } else { 1 };
            (0..weight).map(move |ticket| (place, ticket))
        });
        let any = || self.dice.pick(0..TEMPLATES.len()).unwrap();
        &TEMPLATES[self.dice.pick(weighted).map_or_else(any, |(place, _)| place)]
    }

    fn token_request(&self, secret: &str) -> String {
        let mut form = format!("client_secret={secret}");
        for (field, kind) in self.dice.some(15, [("scope", "scopes"), ("tags", "tags")]) {
            let values: Vec<String> = serde_json::from_value(self.draw(kind)).unwrap();
            form += &format!("&{field}={}", values.join("+"));
        }
        format!("POST /v2/oauth/token {form}")
    }

    /// Returns a request that must change nothing and reveal no secret.
    fn read_request(&self) -> String {
        let reads = declared().iter().filter(|route| route.starts_with("GET"));
        let segments = self.dice.pick(reads).unwrap().split('/').map(|segment| match segment {
            "{tailnet}" => "-".to_owned(),
            _ if segment.starts_with('{') => self.text(self.dice.of(&["node", "key", "service"])),
            _ => segment.to_owned(),
        });
        segments.collect::<Vec<_>>().join("/")
    }
}

fn as_dry_run(request: &str) -> String {
    request.replacen(" /v1/", " /v1/dry-run/", 1).replacen(" /v2/", " /v2/dry-run/", 1)
}

#[test]
fn the_attacker_tries_every_route() {
    let has_own_step = |route: &str| route.starts_with("GET") || route.contains("/v2/oauth/");
    let is_tried = |route: &str| {
        has_own_step(route) || TEMPLATES.iter().any(|template| template.is_for(route))
    };
    let untried: Vec<_> = declared().iter().filter(|route| !is_tried(route)).collect();
    assert!(untried.is_empty(), "add these to routes.txt: {untried:#?}");
    for template in TEMPLATES.iter() {
        assert!(template.has_route(), "there is no route for {}", template.request);
    }
}
