#!/usr/bin/env bash
# Docker Compose 5.5.1 on Linux: a named volume with a name of one letter is not mounted, and there is no warning.
#
# In the short syntax, `a:/data` counts as one path with a drive letter. The service gets an anonymous volume at the
# target "a:/data", although the file declares the volume `a`. A name of two letters works.
#
# Output seen:
#   a:/data -> source None, target a:/data
#   ab:/data -> source ab, target /data
#
# Needs micromamba and Python, but no Docker engine.
set -eu
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
micromamba create --yes --quiet --prefix "$work/tools" --override-channels --channel conda-forge docker-compose=5.5.1

for name in a ab; do
  echo "{name: test, services: {one: {image: none, volumes: ['$name:/data']}}, volumes: {$name: {}}}" >compose.yaml
  tools/bin/docker-compose config --format json 2>&1 | python3 -c "
import json, sys
[volume] = json.load(sys.stdin)['services']['one']['volumes']
print(f\"$name:/data -> source {volume.get('source')}, target {volume['target']}\")"
done | tee seen

diff seen - <<'END'
a:/data -> source None, target a:/data
ab:/data -> source ab, target /data
END
