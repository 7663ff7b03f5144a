# shellcheck shell=bash
# Downloads Docker, and builds the stand-ins for the base images. Each result is kept in $cache.

prepare_files() {
  local docker=(docker.io containerd docker-cli docker-buildx docker-compose)
  build_once base unpack_packages bookworm busybox-static runc tini iptables libip4tc2 libip6tc2 libxtables12 \
    libdevmapper1.02.1
  build_once trixie unpack_packages trixie "${docker[@]}" etcd-client prometheus
  [[ "$ENGINE $COMPOSE" != *@(forky|conda)* ]] || build_once forky unpack_packages forky "${docker[@]}"
  [[ $COMPOSE != conda ]] || build_once conda install_from_conda docker-compose
  build_once alpine build_busybox
  build_once "$golang" build_golang
  build_once postgres build_postgres
  ! is_wanted etcd || build_once etcd build_etcd
  if is_wanted full; then
    build_once mariadb build_mariadb
    build_once prometheus build_prometheus
  fi
}

# build_once NAME FUNCTION [ARGUMENT…] calls FUNCTION to fill the folder $root, unless that is complete.
build_once() {
  local root=$cache/$1
  [[ ! -e $root.done ]] || return 0
  say "building $1"
  rm -rf --one-file-system "$root"
  mkdir -p "$root"
  "${@:2}" >"$root.log" 2>&1
  touch "$root.done"
}

# unpack_packages SUITE PACKAGE… omits the dependencies, and leaves this machine's package lists alone.
unpack_packages() {
  local apt=$cache/apt-$1 package
  local options=(-o "Dir::Etc::sourcelist=$apt/list" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$apt/lists"
    -o "Dir::Cache=$apt" -o APT::Sandbox::User=root)
  mkdir -p "$apt/lists/partial" "$apt/archives/partial"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(find_mirror) $1 main" >"$apt/list"
  apt-get "${options[@]}" update
  (cd "$root" && apt-get "${options[@]}" download "${@:2}")
  for package in "$root"/*.deb; do dpkg -x "$package" "$root" && rm "$package"; done
}

# shellcheck disable=SC2016 # apt-get expands the format.
find_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p; }

install_from_conda() {
  rmdir "$root"
  micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$root" "$1"
}

build_busybox() {
  local applet
  mkdir -p "$root"/{bin,etc,root,tmp,var/lib,usr/local/bin}
  chmod 1777 "$root/tmp"
  cp "$cache/base/bin/busybox" "$root/bin/"
  for applet in $("$root/bin/busybox" --list); do
    [[ -e $root/bin/$applet ]] || ln -s busybox "$root/bin/$applet"
  done
  echo root:x:0:0:root:/root:/bin/sh >"$root/etc/passwd"
  echo root:x:0: >"$root/etc/group"
}

# copy_program PATH NAME copies a program with its libraries.
copy_program() {
  install -D "$1" "$root/usr/local/bin/$2"
  { ldd "$1" || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp -L --parents -t "$root"
}

build_golang() {
  build_busybox
  cp -aL "$(go env GOROOT)" "$root/usr/local/go"
  GOMODCACHE=$root/go/pkg/mod go mod download
  # With this build cache, each later build of the image compiles only gavel's own packages.
  GOMODCACHE=$root/go/pkg/mod GOCACHE=$root/root/.cache/go-build CGO_ENABLED=0 go build -trimpath -o /dev/null ./cmd/gavel
}

# The entry points of both databases know only the variables that the Compose files set.
# shellcheck disable=SC2016 # mmdebstrap expands $1.
build_postgres() {
  unshare -m mmdebstrap --variant=essential --include=postgresql-15,gosu,locales,libnss-wrapper,mawk \
    --dpkgopt=force-confold --essential-hook='cd "$1/etc" && mkdir postgresql-common &&
      echo postgres:x:999: >>group && echo postgres:x:999:999::/var/lib/postgresql:/bin/bash >>passwd &&
      echo create_main_cluster = false >postgresql-common/createcluster.conf &&
      echo en_US.UTF-8 UTF-8 >locale.gen' bookworm "$root" "deb $(find_mirror) bookworm main" </dev/null
  echo "listen_addresses = '*'" >>"$root/usr/share/postgresql/15/postgresql.conf.sample"
  install -d -o 999 -g 999 -m 1777 "$root"/var/lib/postgresql{,/data}
  install -d -o 999 -g 999 -m 3777 "$root/run/postgresql"
  install /dev/stdin "$root/usr/local/bin/entrypoint" <<'END'
#!/bin/bash -eu
[ "$(id -u)" != 0 ] || { chown postgres "$PGDATA"; chmod 700 "$PGDATA"; exec gosu postgres "$0" "$@"; }
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb -U "$POSTGRES_USER" --pwfile="$POSTGRES_PASSWORD_FILE"
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
  echo "CREATE DATABASE $POSTGRES_USER" | postgres --single postgres
fi
exec "$@"
END
}

# shellcheck disable=SC2016 # mmdebstrap expands $1.
build_mariadb() {
  unshare -m mmdebstrap --variant=essential --include=mariadb-server,gosu,mawk,tzdata --essential-hook='cd "$1/etc" &&
    echo mysql:x:999: >>group && echo mysql:x:999:999::/var/lib/mysql:/bin/sh >>passwd' \
    trixie "$root" "deb $(find_mirror) trixie main" </dev/null
  rm -rf "$root/var/lib/mysql"
  install -d -o 999 -g 999 -m 1777 "$root"/{var/lib/mysql,run/mysqld}
  sed -i -E '/^(bind-address|log|user)/d' "$root"/etc/mysql/mariadb.conf.d/*.cnf
  printf '[mariadb]\nskip-name-resolve\n' >"$root/etc/mysql/mariadb.conf.d/05-names.cnf"
  install /dev/stdin "$root/usr/local/bin/healthcheck.sh" <<<$'#!/bin/sh\nexec mariadb -e "SELECT 1"'
  install /dev/stdin "$root/usr/local/bin/entrypoint" <<'END'
#!/bin/bash -eu
[ "$(id -u)" != 0 ] || exec gosu mysql "$0" "$@"
[ ! -d /var/lib/mysql/mysql ] || exec "$@"
mariadb-install-db --skip-test-db
cat >/tmp/first.sql <<SQL
CREATE DATABASE $MARIADB_DATABASE;
GRANT ALL ON *.* TO root@'%' IDENTIFIED BY '$(<"$MARIADB_ROOT_PASSWORD_FILE")' WITH GRANT OPTION;
GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER@'%' IDENTIFIED BY '$(<"$MARIADB_PASSWORD_FILE")';
SQL
exec "$@" --init-file=/tmp/first.sql
END
}

build_etcd() {
  mkdir -p "$root"/{var/lib/etcd,tmp}
  copy_program "$(go tool -n -modfile=internal/testutil/testdb/etcd.mod server)" etcd
  copy_program "$cache/trixie/usr/bin/etcdctl" etcdctl
}

build_prometheus() {
  build_busybox
  copy_program "$cache/trixie/usr/bin/prometheus" prometheus
  install -d -o 65534 -g 65534 "$root/prometheus"
}

# find_tag NAME FILE prints the tag under which a Dockerfile or a Compose file uses an image.
find_tag() { sed -n -E "s,^(FROM| +image:) ([^ ]*$1:[^ ]*).*,\\2,p" "$2" | sed -n 1p; }

# import_image TAG NAME INSTRUCTION…
import_image() {
  local options=() instruction fingerprint
  for instruction in "ENV PATH=/usr/local/go/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/usr/lib/postgresql/15/bin" \
    "${@:3}"; do
    options+=(-c "$instruction")
  done
  fingerprint=$({ echo "$*" && stat -c %Y "$cache/$2.done"; } | sha256sum | cut -c1-12)
  [[ $(docker image inspect -f '{{.Comment}}' "$1" 2>/dev/null) != "$fingerprint" ]] || return 0
  say "importing $1"
  tar -c --numeric-owner -C "$cache/$2" . | docker import -m "$fingerprint" "${options[@]}" - "$1" >/dev/null
}

import_images() {
  import_image "$(find_tag alpine deploy/Dockerfile)" alpine 'CMD ["/bin/sh"]'
  import_image "$(find_tag golang deploy/Dockerfile)" "$golang" 'ENV GOPATH=/go GOTOOLCHAIN=local GOPROXY=off'
  import_image "$(find_tag postgres docker-compose.yml)" postgres 'ENV LANG=en_US.utf8 PGDATA=/var/lib/postgresql/data' \
    'VOLUME /var/lib/postgresql/data' 'ENTRYPOINT ["entrypoint"]' 'CMD ["postgres"]' 'STOPSIGNAL SIGINT'
  ! is_wanted etcd || import_image "$(find_tag etcd deploy/ha/compose.yaml)" etcd 'CMD ["etcd"]'
  if is_wanted full; then
    import_image "$(find_tag mariadb deploy/compose/compose.yaml)" mariadb 'ENV LANG=C.UTF-8' 'VOLUME /var/lib/mysql' \
      'ENTRYPOINT ["entrypoint"]' 'CMD ["mariadbd"]'
    import_image "$(find_tag prometheus deploy/compose/compose.yaml)" prometheus 'USER 65534' 'ENTRYPOINT ["prometheus"]'
  fi
}
