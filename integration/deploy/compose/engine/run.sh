#!/usr/bin/env bash
# Runs the Compose files on a real Docker Engine, as root, from the top of the repository:
#
#   integration/deploy/compose/engine/run.sh [tutorial] [upgrade] [sidecars] [etcd] [postgres] [full]
#
# The last line starts with OK, WRONG or SKIPPED. The script unpacks Docker from Debian's packages, and installs nothing.
# It builds stand-ins for the base images, and pulls none. It needs Debian on amd64, and about 6 GB.
#
#   ENGINE    trixie (Docker 26, the default) or forky (28)
#   COMPOSE   trixie (2.26, the default), forky (2.40) or conda (the newest)
#   STORE     containerd (the default) or classic: the engine's image store
#   WORK      a short path for downloads, images and logs, which later runs reuse. The default is a temporary folder.
set -euo pipefail
self=$(realpath "$0")
export ENGINE=${ENGINE:-trixie} COMPOSE=${COMPOSE:-trixie} STORE=${STORE:-containerd}
# shellcheck source=integration/deploy/compose/engine/images.sh
. "${self%/*}/images.sh"
# shellcheck source=integration/deploy/compose/engine/engine.sh
. "${self%/*}/engine.sh"
# shellcheck source=integration/deploy/compose/engine/checks.sh
. "${self%/*}/checks.sh"

say() { echo "[${SECONDS}s] $*"; }

is_wanted() { [[ " $parts " == *" $1 "* ]]; }

# retry_for SECONDS COMMAND…
retry_for() {
  local end=$((SECONDS + $1))
  until "${@:2}"; do
    ((SECONDS < end)) || return 1
    sleep 1
  done
}

skip() { echo "SKIPPED: the Compose files were not run, because $1" && exit 0; }

# Prepares the files, and runs this script again in new namespaces.
run_outside() {
  ((EUID == 0)) || skip "the engine needs root"
  unshare "${namespaces[@]}" true || skip "this machine allows no new namespaces"
  [[ -w /sys/fs/cgroup ]] || skip "the cgroups are read-only"
  [[ $(uname -m) == x86_64 && -n $(find_mirror) ]] || skip "the engine's packages need Debian on amd64, with package lists"
  verdict="WRONG: the engine could not be prepared or started" cgroups=() child='' temporary=''
  trap finish EXIT
  trap 'verdict="WRONG: interrupted" && exit' INT TERM
  [[ -n ${WORK:-} ]] || { WORK=$(mktemp -d /tmp/compose.XXXX) && temporary=$WORK; }
  mkdir -p "$WORK/cache"
  WORK=$(realpath "$WORK")
  export cache=$WORK/cache state=$WORK/engine-$ENGINE-$STORE parts=${*:-tutorial upgrade sidecars etcd postgres full}
  golang=golang-$({ go version && cat go.sum; } | sha256sum | cut -c1-8)
  export golang
  prepare_files
  mkdir -p "$state"
  rm -f "$state/verdict"
  create_cgroups
  (
    for cgroup in "${cgroups[@]}"; do echo $BASHPID >"$cgroup/cgroup.procs"; done
    exec unshare "${namespaces[@]}" --kill-child "$self" --inside </dev/null
  ) &
  child=$!
  wait $child || true
  child=
  [[ ! -e $state/verdict ]] || verdict=$(<"$state/verdict")
}

finish() {
  set +e
  [[ -z $child ]] || { kill -KILL "$child" && wait "$child"; }
  if ((${#cgroups[@]})); then
    retry_for 10 remove_cgroups 2>/dev/null || verdict="WRONG: a cgroup is still in use. Before that: $verdict"
    ! grep -F "$state" /proc/mounts || verdict="WRONG: something is still mounted. Before that: $verdict"
  fi
  if [[ $verdict != OK* ]]; then
    printf 'The logs are in %s.\n%s\n' "${WORK:-no folder}" "$verdict"
    exit 1
  fi
  [[ -z $temporary ]] || rm -rf --one-file-system "$temporary"
  echo "$verdict"
}

run_inside() {
  (($$ == 1)) # The following mounts must not reach the machine's own namespaces.
  isolate_machine
  link_programs
  start_engine
  say "Docker Engine $(docker version -f '{{.Server.Version}}'), Compose from $COMPOSE, store $STORE"
  import_images
  set +e +o pipefail
  passed=0 failed=()
  : >"$state/checks.log"
  for part in $parts; do
    reset_engine
    say "== $part"
    "check_$part" || failed+=("$part stopped early")
  done
  reset_engine
  stop_engine
  if ((${#failed[@]})); then
    echo "WRONG: $(printf '%s; ' "${failed[@]}")$passed other checks passed"
  else
    echo "OK: $passed checks ($parts)"
  fi >"$state/verdict"
}

if [[ ${1:-} == --inside ]]; then run_inside; else run_outside "$@"; fi
