//! Random cases. Most rules and routes concern the question, and each fault is rare, so that many
//! cases fail for one reason only.

use serde_json::{Value, json};

use super::{ADDRESSES, Case, Device, End, NODES, SERVICE, with_twin};

/// Routes, with the position of the one of the [`ADDRESSES`] that they contain.
const ROUTES: [(&str, usize); 6] = [
    ("10.20.0.0/16", 0),
    ("10.20.1.0/24", 0),
    ("198.51.100.0/24", 1),
    ("0.0.0.0/0", 1),
    ("0.0.0.0/0", 1),
    ("fd7a:115c:a1e0:b1a:0:7:a14:0/112", 2),
];
/// Selectors for both ends of a rule.
const SELECTORS: [&str; 10] = [
    "*",
    "alice@",
    "bob@",
    "group:staff",
    "tag:a",
    "tag:b",
    "autogroup:member",
    "autogroup:tagged",
    "100.64.0.0/10",
    "10.0.0.0/8",
];
const PORTS: [&str; 8] = ["*", "*", "80", "80-81", "tcp:80", "tcp:81", "udp:80", "22"];

/// Random numbers that are equal in all builds.
struct Dice(blake3::OutputReader);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        let mut bytes = [0; 2];
        self.0.fill(&mut bytes);
        usize::from(u16::from_le_bytes(bytes)) % limit
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }
}

impl Case {
    /// Returns the case of a seed.
    pub fn generated(seed: u64) -> Self {
        let mut hasher = blake3::Hasher::new();
        let dice = &mut Dice(hasher.update(&seed.to_le_bytes()).finalize_xof());
        let mut case = Self::plain();
        case.src = match dice.below(16) {
            0 => End::Address(ADDRESSES[0]),
            1..4 => End::Node(dice.below(NODES.len())),
            _ => End::Node(0),
        };
        case.dst = match dice.below(10) {
            0..3 => End::Node(1 + dice.below(NODES.len() - 1)),
            3..5 => End::Service,
            _ => End::Address(ADDRESSES[dice.pick(&[0, 0, 1, 1, 1, 2])]),
        };
        case.protocol = dice.pick(&["tcp", "tcp", "tcp", "tcp", "udp", "icmp"]);
        case.port = dice.pick(&[80, 80, 80, 81]);
        case.locked = dice.chance(20);
        case.suspended = [dice.chance(4), dice.chance(8)];
        for (index, device) in case.devices.iter_mut().enumerate() {
            device.draw_faults(dice, case.locked);
            device.draw_offers(dice, [case.src, case.dst], [5, 25, 70, 30][index]);
        }
        if let End::Node(index) = case.src {
            case.devices[index].exit_node = dice.pick(&[None, Some(2), Some(2), Some(3)]);
            case.devices[index].exit_node.take_if(|exit| *exit == index);
        }
        for _ in 0..=dice.below(3) {
            case.draw_rule(dice);
        }
        case
    }

    fn draw_rule(&mut self, dice: &mut Dice) {
        let src = match dice.chance(70) {
            true => self.selector(self.src),
            false => dice.pick(&SELECTORS).to_owned(),
        };
        let dst = match (self.dst, dice.below(10)) {
            (_, 0..2) => dice.pick(&SELECTORS).to_owned(),
            (End::Address(_), 2..6) => "autogroup:internet".to_owned(),
            (End::Address(_), 6..8) => {
                // A policy cannot name the default route.
                dice.pick(&ROUTES).0.replace("0.0.0.0/0", "*")
            }
            (End::Node(_), 2) if src.ends_with('@') => "autogroup:self".to_owned(),
            (dst, _) => self.selector(dst),
        };
        let ports = dice.pick(&PORTS);
        let is_acl = dice.chance(25) && !dst.starts_with("fd7a");
        let mut rule = match (is_acl, ports.split_once(':').unwrap_or(("", ports))) {
            (true, (proto, ports)) => {
                let dst = format!("{dst}:{ports}");
                json!({"action": "accept", "proto": proto, "src": [src], "dst": [dst]})
            }
            (false, _) => json!({"src": [src], "dst": [dst], "ip": [ports]}),
        };
        if dice.chance(20) {
            rule["srcPosture"] = json!([dice.pick(&["posture:managed", "posture:linux"])]);
        }
        let via_percent = match self.dst {
            _ if is_acl || dst == "autogroup:self" || dst == SERVICE => 0,
            End::Address(_) => 30,
            End::Node(_) | End::Service => 5,
        };
        if dice.chance(via_percent) {
            rule["via"] = Value::from(vec![dice.pick(&["tag:a", "tag:b"])]);
        }
        match is_acl {
            true => self.acls.push(rule),
            false => self.grants.push(rule),
        }
    }
}

impl Device {
    fn draw_faults(&mut self, dice: &mut Dice, locked: bool) {
        self.waits = dice.chance(4);
        self.expired = dice.chance(5);
        self.shields_up = dice.chance(7);
        self.offline = dice.chance(8);
        self.unsigned = locked && dice.chance(30);
        self.no_ipv4 = dice.chance(4);
        self.managed = dice.chance(40);
        self.is_phone = dice.chance(8);
    }

    /// Lets the node offer the ends with this probability, and other routes rarely.
    fn draw_offers(&mut self, dice: &mut Dice, ends: [End; 2], percent: usize) {
        for (route, address) in ROUTES {
            let is_asked = ends.contains(&End::Address(ADDRESSES[address]));
            if dice.chance(if is_asked { percent * 2 / 3 } else { 2 }) {
                let routes = with_twin(route.parse().unwrap());
                let (is_advertised, is_approved) = (dice.chance(90), dice.chance(75));
                self.advertised.extend(routes.iter().filter(|_| is_advertised));
                self.approved.extend(routes.iter().filter(|_| is_approved));
            }
        }
        if ends.contains(&End::Service) && dice.chance(percent) {
            let ports = dice.pick(&["tcp:80", "tcp:80", "tcp:80 tcp:81", "tcp:81"]);
            self.served.extend(ports.split(' ').map(str::to_owned));
            self.drained = dice.chance(15);
            self.may_host = !self.tags.is_empty() && dice.chance(75);
        }
    }
}
