#!/bin/sh
# Entrypoint of the container image.
#
# In a container with the directories of headscale, the program runs under that name, as in headscale's
# image. Otherwise, and whenever /var/lib/hydrascale has data of another user than root, it runs as
# `hydrascale`, and changes from root to the user hydrascale. Any other user that the container is
# started with stays.
set -eu

name=hydrascale
if [ -d /etc/headscale ] || [ -d /var/lib/headscale ]; then
  # The error about an unreadable directory counts as data.
  [ -n "$(find /var/lib/hydrascale -mindepth 1 -maxdepth 1 ! -uid 0 2>&1)" ] || name=headscale
fi

as_user=
if [ "$name" = hydrascale ] && [ "$(id -u)" -eq 0 ]; then
  as_user='setpriv --reuid hydrascale --regid hydrascale --init-groups'
  $as_user true || {
    echo 'cannot change to the user hydrascale; start the container with `user: hydrascale`' >&2
    exit 78
  }
fi

for dir in /var/lib/headscale /run/headscale; do
  if [ "$name" = headscale ] && [ -d $dir ] && [ ! -w $dir ] && [ "$(id -u)" -ne 0 ]; then
    echo "warning: cannot write $dir; give it to user $(id -u) (\`chown -R\` for a volume, the option \`uid\` for a tmpfs), or set \`user: root\`" >&2
  fi
done

# Older compose files of headscale name the program in their command.
case ${1:-} in headscale | hydrascale) name=$1 && shift ;; esac
exec $as_user "/usr/local/bin/$name" "$@"
