#!/usr/bin/env bash
# SeaweedFS 4.18.
#
# Behaviour: the parts of `weed server` talk through Unix sockets in /tmp whose names contain only a port. A second
# server with the same ports on another address replaces the sockets of the first, although that one still runs.
# The gRPC sockets have no flag.
#
# Output seen:
#   listeners on /tmp/seaweedfs-master-grpc-19333.sock: 2
#
# Needs root and micromamba. Fails if the path has one listener.
set -eu
if [ $$ -ne 1 ]; then
  # The servers get a /tmp of their own, which would hide the program.
  dir=$(mktemp -d -p /var/tmp)
  trap 'rm -rf "$dir"' EXIT
  micromamba create --quiet --yes --prefix "$dir/env" --override-channels --channel conda-forge seaweedfs=4.18
  unshare --mount --net --pid --fork bash "$0" "$dir/env/bin/weed"
  exit
fi
ip link set lo up
mount -t tmpfs tmpfs /tmp
cd /tmp
for address in 127.0.0.1 127.0.0.2; do
  mkdir $address
  "$1" server -dir=$address -ip=$address -master.peers=none -master.telemetry=false &>$address.log &
  timeout 60 sh -c "until curl --silent --noproxy '*' $address:9333/cluster/status >/dev/null; do sleep 0.2; done"
done
socket=/tmp/seaweedfs-master-grpc-19333.sock
listeners=$(ss --listening --unix | grep --count $socket)
echo "listeners on $socket: $listeners"
[ "$listeners" -eq 2 ]
