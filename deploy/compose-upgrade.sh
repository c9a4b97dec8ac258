#!/bin/sh
# Applies a new image, or an edit of compose.yaml or of the configuration, to one replica at a time.
# It stops at the first problem, while the other replicas still serve. Fix the cause, and run it again.
#   COMPOSE  command that runs Compose (default: docker compose)
#   TIMEOUT  seconds to wait for each step (default: 120)
set -eu
cd "$(dirname "$0")"
compose=${COMPOSE:-docker compose}
timeout=${TIMEOUT:-120}
replicas='a b c'

up() { $compose up --detach --no-deps --no-build "$@"; }

# Runs a command of hydrascale in a replica.
on() {
  service=$1
  shift
  $compose exec -T "$service" hydrascale "$@" </dev/null
}

wait_until_healthy() {
  deadline=$(($(date +%s) + timeout))
  until on "$1" health >/dev/null 2>&1; do
    if [ "$(date +%s)" -ge "$deadline" ]; then
      $compose logs --tail 20 "$1" >&2
      echo "error: replica $1 is not healthy after $timeout s; fix the cause in its log above, and run $0 again" >&2
      exit 1
    fi
    sleep 1
  done
}

# Pulls the image if it is missing.
up secret

# Replicas that are down come first, because no other one may stop until they are back.
for replica in $replicas; do
  on "$replica" cluster upgrade status >/dev/null 2>&1 || up "$replica"
done
for replica in $replicas; do wait_until_healthy "$replica"; done

for replica in $replicas; do
  on "$replica" cluster upgrade check --wait "${timeout}s"
  up --force-recreate "$replica"
  wait_until_healthy "$replica"
done
on "$replica" cluster upgrade check --wait "${timeout}s" >/dev/null

# The other services of this image. HAProxy keeps running, because it has the connections of all clients.
up stun $($compose --profile funnel ps --services | grep -x ingress)
if $compose --profile recorder ps --services | grep -qx recorder; then
  echo "a changed recorder restarts as soon as no session is open, or after 15 minutes"
  up recorder
fi
on "$replica" cluster upgrade status
