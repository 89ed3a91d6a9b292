// Package daemon connects the agent to a containerd: one that runs on the machine, or a private
// one that it starts itself.
//
// A private containerd needs no setup by the operator, and keeps mezzo's containers apart from those
// of other programs. It must outlive the agent, because restarting the agent must not kill tasks. So
// it runs in its own session and, under systemd, in its own scope. The next Connect with the same
// directory finds it by its socket. While an agent is connected with Config.AutoRestart, the agent
// restarts containerd if it dies; running tasks are not affected. containerd is stopped when the last
// connected process calls Daemon.CloseAndStopIfUnused and no containers remain.
//
// Its files, for Config.Dir = <work_dir>/containerd:
//
//	<dir>/config.toml   written at each start
//	<dir>/users         share-locked by each connected process, to detect the last one
//	<dir>/root/         images, snapshots, records of containers
//	<dir>/containerd.log
//	<dir>/external      only if the agent uses another containerd: the path of its socket
//	/run/mezzo/<12 hex digits of the directory's hash>/
//	    containerd.sock, state/, runc/    gone after a reboot, as they must be
//
// The socket is in /run because its path may have at most 107 bytes, and that of a work directory
// may be longer.
package daemon
