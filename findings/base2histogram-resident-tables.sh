#!/usr/bin/env bash
# base2histogram 0.2.4, which openraft 0.10.0-alpha.37 uses for its internal statistics.
#
# Behaviour: the first histogram of a process builds the tables of all 16 bucket widths, although it uses
# one width with 252 buckets. They stay resident. openraft creates such histograms even without its feature
# `runtime-stats`.
#
# Output seen:
#   first histogram: 25 MiB
#   second histogram: 0 MiB
#
# Needs Linux and Cargo. Fails if the first histogram takes less than 20 MiB.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cargo init --quiet --vcs none --name finding
echo 'base2histogram = "=0.2.4"' >>Cargo.toml
cat >src/main.rs <<'EOF'
fn resident_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let value = status.split("RssAnon:").nth(1).unwrap();
    value.split_whitespace().next().unwrap().parse().unwrap()
}

fn main() {
    let [first, second] = ["first", "second"].map(|name| {
        let before = resident_kib();
        let _histogram = base2histogram::Histogram::<()>::new();
        let grown = (resident_kib() - before) / 1024;
        println!("{name} histogram: {grown} MiB");
        grown
    });
    assert!(first >= 20 && second == 0, "the behaviour has changed");
}
EOF
cargo run --quiet --target-dir target
