# Turns new namespaces into a host, and keeps them: host.sh NAME ADDRESS GATEWAY SHARED REPOSITORY SERVER CLIENT
# The host's /var, with its data and logs, is in the working directory. Its other changes are in memory.
set -eu
name=$1 address=$2 gateway=$3 shared=$4 repository=$5 server=$6 client=$7

echo "$name" >/proc/sys/kernel/hostname
nsenter --net=/proc/1/ns/net ip link add "$name" up master hub type veth peer name eth0 netns $$
ip link set lo up
ip link set eth0 up
ip addr add "$address/24" dev eth0
ip route add default via "$gateway"

bind() { # SOURCE TARGET
  if [ -d "$1" ]; then mkdir -p "$2"; else install -D /dev/null "$2"; fi
  mount --bind "$1" "$2"
}

# The files of this machine that the host needs may be in any of the directories that are hidden below.
stage=$PWD/opt
mkdir "$stage"
mount -t tmpfs -o mode=755 tmpfs "$stage"
bind "$shared" "$stage/shared"
bind "$repository" "$stage/repository"
bind "$server" "$stage/hydrascale"
bind /etc/hosts "$stage/hosts"
for program in tailscale tailscaled; do bind "$client/$program" "$stage/bin/$program"; done
libraries=$(ldd "$server" | grep -o '/[^ ]*rocksdb[^ ]*' || true)
for library in $libraries; do bind "$library" "$stage/library"; done
mkdir -p var/{backups,log,tmp,lib/dpkg/alternatives}
ln -s /run var/run
mount --bind var /var
mount --rbind "$stage" /opt

for dir in etc usr; do
  mkdir /opt/$dir.{upper,work}
  mount -t overlay -o lowerdir=/$dir,upperdir=/opt/$dir.upper,workdir=/opt/$dir.work overlay /$dir
done
for dir in /home /root /run; do mount -t tmpfs -o mode=755 tmpfs $dir; done
mount -t tmpfs tmpfs /tmp
# A client in TUN mode looks for its device there.
mount -t sysfs sysfs /sys
for library in $libraries; do
  [ -e "$library" ] || bind /opt/library "$library"
  ln -sf "$library" /usr/lib
done
mount --bind /opt/hosts /etc/hosts
rm -f /etc/resolv.conf
echo 'nameserver 127.0.0.1' >/etc/resolv.conf
touch /opt/shared/trusted.crt
ln -sf /opt/shared/trusted.crt /etc/ssl/certs/ca-certificates.crt
rm -rf /etc/{hydrascale,headscale} /usr/{,local/}bin/{hydrascale,headscale}
# Container images forbid all restarts of services with this file, which a real host does not have.
rm -f /usr/sbin/policy-rc.d
for program in apt-get make scp systemctl; do
  install /opt/repository/chaos-tests/tests/guides/substitutes.py /opt/bin/$program
done

echo ready
exec sleep infinity
