# Describes the .deb and the .rpm for nfpm. dist.sh sets the variables, and runs nfpm in a directory that holds the
# generated files, and this directory as packaging/.
name: mezzo
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
priority: optional
maintainer: The mezzo authors <mezzo@mezzo.invalid>
license: Apache-2.0
description: |-
  cluster manager for containers on bare-metal Linux hosts
  mezzo runs Compose files, jobs and frameworks for Apache Mesos on a cluster
  of machines. This package has the master, the agent and the command line.
umask: 0o022
depends: [containerd, runc, systemd, ca-certificates]
overrides:
  deb:
    depends: [containerd, runc, systemd, ca-certificates]
    recommends: [apparmor]
rpm:
  buildhost: reproducible
scripts:
  postinstall: packaging/scripts/postinstall.sh
  preremove: packaging/scripts/preremove.sh
  postremove: packaging/scripts/postremove.sh

# Nothing below /var/lib/mezzo belongs to the package, so no removal can delete it.
contents:
  - {src: mezzo, dst: /usr/bin/mezzo}
  - {dst: /usr/lib/mezzo, type: dir}
  - {src: libmesos.so, dst: /usr/lib/mezzo/libmesos.so, file_info: {mode: 0o644}}

  - {src: packaging/systemd/*.service, dst: /usr/lib/systemd/system/}
  - {src: packaging/systemd/sysusers.conf, dst: /usr/lib/sysusers.d/mezzo.conf}

  - {dst: /etc/mezzo, type: dir}
  - {dst: /etc/mezzo/master.conf.d, type: dir}
  - {dst: /etc/mezzo/agent.conf.d, type: dir}
  - {src: packaging/etc/master.conf, dst: /etc/mezzo/master.conf, type: config|noreplace}
  - {src: packaging/etc/agent.conf, dst: /etc/mezzo/agent.conf, type: config|noreplace}

  - {src: man/*.1.gz, dst: /usr/share/man/man1/}
  - {src: completions/bash, dst: /usr/share/bash-completion/completions/mezzo}
  - {src: completions/fish, dst: /usr/share/fish/vendor_completions.d/mezzo.fish}
  - {src: completions/zsh, dst: /usr/share/zsh/vendor-completions/_mezzo, packager: deb}
  - {src: completions/zsh, dst: /usr/share/zsh/site-functions/_mezzo, packager: rpm}

  - {src: share, dst: /usr/share/mezzo, type: tree}
  - {src: doc, dst: /usr/share/doc/mezzo, type: tree}
