#!/bin/sh
# Entrypoint of the container image.
#
# In a container with the folders of headscale, the program runs under that name, as in headscale's
# image. Otherwise, and whenever /var/lib/hydrascale has data, it runs as `hydrascale`, and changes
# from root to the user hydrascale. Any other user that the container is started with stays.
set -eu

name=hydrascale
if [ -d /etc/headscale ] || [ -d /var/lib/headscale ]; then
  # The error about an unreadable folder counts as data.
  [ -n "$(ls /var/lib/hydrascale 2>&1)" ] || name=headscale
fi

as_user=
if [ "$name" = hydrascale ] && [ "$(id -u)" -eq 0 ]; then
  as_user='setpriv --reuid hydrascale --regid hydrascale --init-groups'
  $as_user true || {
    echo 'cannot change to the user hydrascale; start the container with `user: hydrascale`' >&2
    exit 78
  }
fi

if [ "$name" = headscale ] && [ -d /var/lib/headscale ] && [ ! -w /var/lib/headscale ] && [ "$(id -u)" -ne 0 ]; then
  echo "warning: cannot write /var/lib/headscale; run \`chown -R $(id -u)\` on that volume, or set \`user: root\`" >&2
fi

# Older compose files of headscale name the program in their command.
case ${1:-} in headscale | hydrascale) name=$1 && shift ;; esac
exec $as_user "/usr/local/bin/$name" "$@"
