# Starts the replica of a pod. Without data it joins with its token, if there is one, or forms a cluster with the others.
# If it was a member before, it takes its old place.
set -eu
if [ "$(cat /etc/hydrascale/maintenance)" = true ]; then
  echo "the replica is not started, because the value maintenance of the chart is true"
  trap 'exit 0' TERM
  sleep infinity &
  wait
  exit 1
fi

if [ -n "${RELAY_HOST:-}" ]; then
  export HYDRASCALE_CLUSTER_DERP_LISTEN_ADDR=:8443
  export HYDRASCALE_CLUSTER_DERP_PUBLIC_HOST="$(echo "$RELAY_HOST" | sed "s/{index}/${POD##*-}/")"
fi

# The number is not in the pod's template, so that scaling restarts no replica.
replicas=$(cat /etc/hydrascale/replicas)
export HYDRASCALE_CLUSTER_PEERS="$(seq -f "${POD%-*}-%g.$PEER_DOMAIN:7443" -s ' ' 0 $((replicas - 1)))"
export HYDRASCALE_CLUSTER_REJOIN_SECRET_FILE=/bootstrap/key
if [ -s "/join-tokens/$POD" ]; then
  export HYDRASCALE_CLUSTER_JOIN_TOKEN_FILE="/join-tokens/$POD"
else
  export HYDRASCALE_CLUSTER_BOOTSTRAP_EXPECT="$replicas"
  export HYDRASCALE_CLUSTER_BOOTSTRAP_SECRET_FILE=/bootstrap/key
fi
exec hydrascale serve
