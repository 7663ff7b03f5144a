#!/bin/bash
# Runs a command in a file system that stands in for a container's. It must run in a new mount namespace.
#
#   enter.sh EMPTY_DIR USER:GROUP ro|rw [SOURCE:TARGET:ro|rw]… -- COMMAND…
set -eu
root=$1 user=$2 mode=$3
shift 3
mount -t tmpfs -o mode=755 tmpfs "$root"
for dir in /usr /bin /sbin /lib /lib64 /dev /proc; do
  [[ -d $dir ]] || continue
  mkdir "$root$dir"
  mount --rbind "$dir" "$root$dir"
done
mkdir -p "$root"/{etc,tmp,opt/bin,var/run/postgresql}
chmod 1777 "$root"/{tmp,var/run/postgresql}
cp /etc/{passwd,group} "$root/etc"
ln -s "$(command -v busybox)" "$root/opt/bin/wget"
while [[ $1 != -- ]]; do
  IFS=: read -r source target access <<<"$1"
  if [[ -d $source ]]; then mkdir -p "$root$target"; else touch "$root$target"; fi
  mount --bind -o "$access" "$source" "$root$target"
  shift
done
mount -o "remount,$mode" "$root"
exec chroot "$root" setpriv --reuid "${user%:*}" --regid "${user#*:}" --clear-groups --pdeathsig keep "$@"
