//! The row `archive` of the benchmarks: queries among 100 million generated records.

use std::net::Ipv4Addr;
use std::time::Instant;

use hydrascale_peer_proto::archive::v1::{Block, Entries, Flow, Party, Report, View};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::UserFilter;
use crate::digest::Digest;
use crate::key::{self, CONNECTIONS, USAGE};
use crate::segment::{Builder, address_bytes, encode_block};

const SERVERS: u64 = 1000;
const PEOPLE: u64 = 2000;
/// Number of people who use one server, and of servers with one tag.
const TEAM: u64 = 20;
const DAYS: u32 = 90;
/// Reports of a server in a day, with two flows each.
const REPORTS: u32 = 556;
const TIME_MAX: Duration = Duration::from_secs(5);
/// ID of the first server, above those of the tailnet.
const FIRST: u64 = 1600;

fn server_day(server: u64, day: Timestamp, dice: &mut StdRng) -> Entries {
    let mut builder = Builder::default();
    let tags = vec![format!("tag:team{}", server / TEAM)];
    let reporter = builder.index(&Party {
        node_id: server,
        node: format!("server{server}"),
        tags,
        ..Party::default()
    });
    let people = Vec::from_iter((0..TEAM).map(|member| {
        let id = 100 + (server / TEAM * TEAM + member) % PEOPLE;
        let (node, user) = (format!("laptop{id}"), format!("person{id}@example.com"));
        (
            builder.index(&Party {
                node_id: 10_000 + id,
                node,
                user_id: id,
                user,
                tags: Vec::new(),
            }),
            id,
        )
    }));
    let address = |id: u64| {
        address_bytes(Ipv4Addr::from_bits(0x6440_0000 + u32::try_from(id).unwrap()).into())
    };
    for number in 1..=REPORTS {
        let flows = [(); 2].map(|()| {
            let (source, id) = people[dice.random_range(0..people.len())];
            let first_ms = dice.random_range(0..60_000);
            Flow {
                source,
                source_address: address(10_000 + id),
                destination: address(server),
                protocol: 6,
                port: [443, 5432, 8080][dice.random_range(0..3)],
                first_ms,
                last_ms: first_ms / 2,
                connections: dice.random_range(1..20),
                sent: dice.random_range(100..100_000),
                received: dice.random_range(100..10_000_000),
                ..Flow::default()
            }
        });
        let [from_ms, until_ms] =
            [number - 1, number].map(|step| day.saturating_add(DAY * step / REPORTS).unix_ms() - 1);
        let (id, view) = (dice.random(), Some(View::default()));
        builder.entries.reports.push(Report {
            id,
            reporter,
            from_ms,
            until_ms,
            view,
            flows: flows.into(),
        });
    }
    builder.entries
}

/// Writes the days and the digests of one shard, as the compaction leaves them.
async fn generate(archive: TailnetArchive, shard: u64, start: Timestamp) {
    let mut dice = StdRng::seed_from_u64(shard);
    let servers = (FIRST + shard..FIRST + SERVERS).step_by(16);
    let mut digests = Vec::from_iter(servers.map(|server| (server, Digest::default())));
    for day in (0..DAYS).map(|number| start.saturating_add(number * DAY)) {
        let blocks = digests.iter_mut().map(|(server, digest)| {
            let mut entries = server_day(*server, day, &mut dice);
            digest.add(&entries);
            let usage = std::mem::take(digest).finish(None);
            digest.add(&Entries { usage, ..Entries::default() });
            entries.reports.iter_mut().for_each(|report| report.view = None);
            encode_block(*server, &entries).unwrap()
        });
        let dir =
            format!("{}/{}/{}", archive.dir(CONNECTIONS), key::day(day), key::shard(FIRST + shard));
        archive.put_blocks(&dir, blocks.collect()).await.unwrap();
    }
    let block = |(server, digest): (u64, Digest)| -> Block {
        encode_block(server, &Entries { usage: digest.finish(None), ..Entries::default() }).unwrap()
    };
    let dir = format!("{}/{}", archive.dir(USAGE), key::shard(FIRST + shard));
    archive.put_blocks(&dir, digests.into_iter().map(block).collect()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "run by `make bench ROW=archive`"]
async fn one_server_among_a_hundred_million_records() {
    let world = World::start().await;
    world.set_down(&[2]);
    let start: Timestamp = format!("{}T00:00:00Z", key::day(world.cluster.now())).parse().unwrap();
    world.control.advance(DAYS * DAY);
    let shards = (0..16).map(|shard| tokio::spawn(generate(world.at(0), shard, start)));
    futures::future::try_join_all(shards).await.unwrap();
    let records = SERVERS * u64::from(DAYS * REPORTS * 2);
    println!("{records} records take {} MiB", world.at(0).room().await.unwrap()[0] >> 20);

    let mut of_person = world.filter("*");
    of_person.user = UserFilter::new(&world.cluster.state(), "id:1705").ok();
    let queries = [
        ("one server", world.filter("server1777")),
        ("a tag of 20 servers", world.filter("tag:team88")),
        ("one person", of_person),
    ];
    let mut times = Vec::new();
    for (name, filter) in queries {
        let begin = Instant::now();
        let rows = world.at(1).connections(filter).await.unwrap().rows.len();
        times.push(begin.elapsed());
        println!("{name}: {rows} rows in {:.2?}", begin.elapsed());
        assert!(rows >= 60);
    }
    let begin = Instant::now();
    let agents = world.at(1).observations().await.unwrap().agents.len();
    println!("the last uses of {agents} servers: {:.2?}", begin.elapsed());
    assert!(times[0] < TIME_MAX);
}
