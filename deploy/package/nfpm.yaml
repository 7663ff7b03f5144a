# The deb and the rpm. deploy/package.sh sets the variables and makes build/stage.
name: gavel
version: ${VERSION}
arch: ${ARCH}
platform: linux
section: database
priority: optional
maintainer: The gavel maintainers <noreply@github.com>
homepage: https://github.com/gavel-tx/gavel
license: Apache-2.0
description: |-
  atomic commits across databases and services
  One transaction over several PostgreSQL and MariaDB databases and services: all
  of it or none of it, whatever crashes. This is the coordinator, the participant
  and their tools in one binary, with systemd services for both.

# The numbers are those of a file's permissions. All files belong to root.
contents:
  - src: build/stage/gavel
    dst: /usr/bin/gavel
    file_info: {mode: 0755}
  - src: build/stage/man/*.1.gz
    dst: /usr/share/man/man1/
    file_info: {mode: 0644}
  - src: build/stage/completions/gavel.bash
    dst: /usr/share/bash-completion/completions/gavel
    file_info: {mode: 0644}
  - src: build/stage/completions/_gavel
    dst: /usr/share/zsh/vendor-completions/_gavel
    file_info: {mode: 0644}
    packager: deb
  - src: build/stage/completions/_gavel
    dst: /usr/share/zsh/site-functions/_gavel
    file_info: {mode: 0644}
    packager: rpm
  - src: build/stage/completions/gavel.fish
    dst: /usr/share/fish/vendor_completions.d/gavel.fish
    file_info: {mode: 0644}
  - src: build/stage/LICENSE
    dst: /usr/share/doc/gavel/copyright
    file_info: {mode: 0644}
  - src: build/stage/NOTICES
    dst: /usr/share/doc/gavel/NOTICES
    file_info: {mode: 0644}
  # For several coordinators on a log in etcd. etcd itself is not in any package of gavel.
  - src: deploy/ha/systemd/*
    dst: /usr/share/doc/gavel/ha/
    file_info: {mode: 0644}
  - src: deploy/prometheus/gavel.rules.yaml
    dst: /usr/share/doc/gavel/monitoring/gavel.rules.yaml
    file_info: {mode: 0644}
  - src: deploy/grafana/gavel.json
    dst: /usr/share/doc/gavel/monitoring/gavel.json
    file_info: {mode: 0644}
  - src: deploy/systemd/gavel.service
    dst: /usr/lib/systemd/system/gavel.service
    file_info: {mode: 0644}
  - src: deploy/systemd/gavel-participant@.service
    dst: /usr/lib/systemd/system/gavel-participant@.service
    file_info: {mode: 0644}
  - src: deploy/etc/participant.env.example
    dst: /etc/gavel/participant.env.example
    type: config|noreplace
    file_info: {mode: 0644}
  - src: deploy/systemd/first-log
    dst: /usr/lib/gavel/first-log
    file_info: {mode: 0755}
  - dst: /etc/gavel
    type: dir
    file_info: {mode: 0755}
  # postinstall copies these samples to /etc/gavel at the first installation. If they were configuration files of the
  # package, an upgrade would replace unedited settings, and change what a running installation does.
  - src: deploy/etc/coordinator.*
    dst: /usr/share/gavel/
    file_info: {mode: 0644}
  # Up to 0.6.0 the package contained the copies. Without these entries, rpm would remove them in an upgrade.
  - dst: /etc/gavel/coordinator.yaml
    type: ghost
    file_info: {mode: 0644}
  - dst: /etc/gavel/coordinator.env
    type: ghost
    file_info: {mode: 0600}

rpm:
  buildhost: localhost

scripts:
  postinstall: deploy/package/postinstall
  preremove: deploy/package/preremove
  postremove: deploy/package/postremove

overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]
