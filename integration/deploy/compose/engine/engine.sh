# shellcheck shell=bash
# Runs the engine in new namespaces without a route out, and in a child of each cgroup of the script.

namespaces=(--net --mount --pid --uts --ipc --cgroup --fork --mount-proc)

# Prints FOLDER CONTROLLERS PATH for each hierarchy of cgroups.
list_hierarchies() {
  local controllers path
  while IFS=: read -r _ controllers path; do
    if [[ -n $controllers ]]; then
      echo "/sys/fs/cgroup/${controllers#name=} $controllers $path"
    elif [[ -e /sys/fs/cgroup/unified ]]; then
      echo "/sys/fs/cgroup/unified - $path"
    else
      echo "/sys/fs/cgroup - $path"
    fi
  done </proc/self/cgroup
}

create_cgroups() {
  local dir controllers path cgroup setting
  list_hierarchies >"$state/hierarchies"
  while read -r dir controllers path; do
    cgroup=$dir${path%/}/gavel-compose-$$
    mkdir "$cgroup"
    cgroups+=("$cgroup")
    [[ $controllers == cpuset ]] || continue
    for setting in cpuset.cpus cpuset.mems; do cat "$cgroup/../$setting" >"$cgroup/$setting"; done
  done <"$state/hierarchies"
}

remove_cgroups() {
  local cgroup
  for cgroup in "${cgroups[@]}"; do
    [[ ! -e $cgroup ]] || find "$cgroup" -depth -type d -exec rmdir {} + || return
  done
}

isolate_machine() {
  local dir controllers
  ip link set lo up
  mount -t sysfs sysfs /sys
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while read -r dir controllers _; do
    mkdir -p "$dir"
    case $controllers in
    -) mount -t cgroup2 cgroup2 "$dir" ;;
    name=*) mount -t cgroup -o "none,$controllers" cgroup "$dir" ;;
    *) mount -t cgroup -o "$controllers" cgroup "$dir" ;;
    esac
  done <"$state/hierarchies"
  # The engine writes to /run, /opt and /etc.
  mount -t tmpfs tmpfs /run
  mount -t tmpfs tmpfs /opt
  mkdir /run/etc{,-work}
  mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work overlay /etc
  rm -f /etc/resolv.conf
  echo nameserver 127.0.0.1 >/etc/resolv.conf
}

link_programs() {
  local bin=$state/bin libraries=lib/x86_64-linux-gnu
  export PATH=$bin:$PATH DOCKER_HOST=unix://$state/docker.sock DOCKER_CONFIG=$state/client BUILDKIT_PROGRESS=plain
  export LD_LIBRARY_PATH=$cache/base/usr/$libraries:$cache/base/$libraries XTABLES_LIBDIR=$cache/base/usr/$libraries/xtables
  rm -rf "$bin" "$DOCKER_CONFIG"
  mkdir -p "$bin" "$DOCKER_CONFIG/cli-plugins"
  find "$cache/$ENGINE"/usr/{bin,sbin} \( -name 'docker*' -o -name 'containerd*' \) -type f -exec ln -s -t "$bin" {} +
  ln -sf "$cache/base/usr/sbin/runc" "$bin"
  ln -sf "$cache/base/usr/bin/tini-static" "$bin/docker-init"
  ln -s "$cache/base/usr/sbin/xtables-legacy-multi" "$bin/iptables"
  ln -s "$cache/base/usr/sbin/xtables-legacy-multi" "$bin/ip6tables"
  # conda-forge's buildx reports no version, and Compose 5 rejects it. So buildx always comes from Debian.
  ln -s "$cache/${COMPOSE/conda/forky}"/usr/libexec/docker/cli-plugins/docker-{compose,buildx} "$DOCKER_CONFIG/cli-plugins"
  [[ $COMPOSE != conda ]] || ln -sf "$cache/conda/bin/docker-compose" "$DOCKER_CONFIG/cli-plugins"
}

start_engine() {
  local uses_containerd=true
  [[ $STORE == containerd ]] || uses_containerd=false
  echo "{\"features\": {\"containerd-snapshotter\": $uses_containerd}}" >"$state/daemon.json"
  dockerd --config-file "$state/daemon.json" --data-root "$state/data" --exec-root /run/docker --pidfile /run/docker.pid \
    -H "$DOCKER_HOST" --dns 127.0.0.1 --cgroup-parent /engine >>"$state/dockerd.log" 2>&1 &
  engine=$!
  retry_for 90 docker version >/dev/null 2>&1 || { tail -5 "$state/dockerd.log" && return 1; }
}

stop_engine() { kill "$engine" && wait "$engine"; }

# Removes all but the base images. This engine has only the script's containers.
reset_engine() {
  docker ps -aq | xargs -r docker rm -fv
  docker volume ls -q | xargs -r docker volume rm
  docker network prune -f
  docker image ls --format '{{.Repository}}:{{.Tag}}' gavel | xargs -r docker image rm
  unset BANK_A BANK_B COORD_A COORD_B LOG_URL "${!GAVEL_@}"
} >/dev/null
