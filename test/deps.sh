#!/bin/sh
# deps.sh GROUP… installs the Debian packages that a group needs, unless they are installed
# already. Groups: native (tests and demo on this machine), gen (regenerate code), libmesos
# (build it). The VM's are in test/e2e/vm/host-deps.sh.
set -eu

packages() {
	case $1 in
	native)
		echo containerd runc busybox-static ca-certificates golang-github-mesos-mesos-go-dev
		# A real ZooKeeper, which runs on Java, and its client for Python.
		echo zookeeper default-jre-headless python3-kazoo
		# Frameworks on clients from PyPI and Maven Central.
		echo python3-pip python3-six python3-http-parser maven
		command -v javac >/dev/null || echo default-jdk-headless
		# MPI programs, and what builds one.
		echo mpich libmpich-dev gcc libc6-dev
		echo curl
		# Any Node with npm will do; Debian's only where there is none.
		command -v npm >/dev/null || echo nodejs npm
		;;
	libmesos)
		command -v javac >/dev/null || echo default-jdk-headless
		echo python3-pip
		;;
	bench) echo etcd-server ;;
	gen) echo protobuf-compiler libprotobuf-dev ;; # the latter has google/protobuf/*.proto
	*)
		echo "deps.sh: no group $1; there are native, libmesos, bench and gen" >&2
		exit 2
		;;
	esac
}

missing=""
for group; do
	for p in $(packages "$group"); do
		dpkg-query -W -f='${Status}' "$p" 2>/dev/null | grep -q 'ok installed' || missing="$missing $p"
	done
done
[ -n "$missing" ] || exit 0

sudo=""
[ "$(id -u)" = 0 ] || sudo=sudo
echo "installing$missing"
export DEBIAN_FRONTEND=noninteractive
# Another program may install something at this moment: wait for it.
apt="$sudo apt-get -o DPkg::Lock::Timeout=600"
$apt update -qq
# Debian starts a system containerd on install where systemd runs; mezzo works
# beside it.
# shellcheck disable=SC2086
$apt install -y -qq --no-install-recommends $missing >/dev/null
