package shim

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"mezzo/api/mesos/ids"
	"mezzo/containerizer/shim/bootstrap"
)

// TestShortcut runs the script as containerd does, with a bootstrap that only prints its arguments.
func TestShortcut(t *testing.T) {
	r := newRig(t)
	syscall.ForkLock.RLock() // see newRig
	err := os.WriteFile(r.path("mezzo"), []byte("#!/bin/sh\nprintf '%s' \"${0##*/} $*\""), 0o700)
	syscall.ForkLock.RUnlock()
	check(t, err)
	g := result(NewGroups(r.path("it's $a *"), r.path("mezzo")))
	same(t, "a shortcut that can't be written fails", g.InstallShortcut(r.path("missing/shortcut")) != nil, true)
	same(t, "the runtime without a shortcut", g.Runtime(), g.bootstrapPath())
	check(t, g.InstallShortcut(r.path("shortcut")))
	run := func(id string, args ...string) string {
		t.Helper()
		check(t, os.MkdirAll(r.path(id), 0o700))
		line := append([]string{"sh", "-c", `cd "$0" && exec "$@" >../out 2>&1`, r.path(id), g.Runtime(), "-id", id}, args...)
		c := result(r.host.children.start(shell, line, nil, nil))
		<-c.exited
		same(t, "the exit code", c.code, uint32(0))
		return strings.Replace(r.read("out"), bootstrap.Program, "bootstrap", 1)
	}

	var shim answer
	g.call = func(string) answer { return shim }
	check(t, errors.Join(g.Join(t.Context(), "first", "ann"), g.Join(t.Context(), "early", "ann")))
	shim.pid = 7
	check(t, errors.Join(g.Join(t.Context(), "later", "ann"), g.Join(t.Context(), "alone", "")))
	for _, id := range []string{"first", "early", "alone", "stranger"} {
		same(t, "the start of a container whose shim has not answered", run(id, "start"), "bootstrap -id "+id+" start")
	}
	address := "unix://" + groupOf(g, "first") + ".sock"
	same(t, "the start in a shim that runs, and the file for containerd 1.6",
		[]string{run("later", "start"), r.read("later/address")}, []string{address, address})

	same(t, "the deletion of a container that its shim has removed", run("later", "-bundle", r.path("later"), "delete"), "")
	r.write("later/"+bootstrap.Runtime, "")
	same(t, "the deletion of one that it has not", run("later", "delete"), "bootstrap -id later delete")
	same(t, "that deletion from another directory", run("other", "-bundle", "../later", "delete"), "bootstrap -id other -bundle ../later delete")
	same(t, "another question", run("later", "-info"), "bootstrap -id later -info")

	check(t, os.Chmod(r.path("shortcut"), 0o600))
	same(t, "the runtime if the shortcut can't be run", g.Runtime(), g.bootstrapPath())
}

// TestJoinPingsOneShim checks that a launch does not ping more shims as its tenant gets more.
func TestJoinPingsOneShim(t *testing.T) {
	g := result(NewGroups(t.TempDir(), "/bin/sh"))
	var pings atomic.Int32
	g.call = func(string) answer {
		pings.Add(1)
		return answer{pid: 7}
	}
	const shims = 4
	id := func(n int) ids.ContainerID { return ids.ContainerID(fmt.Sprint(n)) }
	for n := range shims * MaxContainers {
		check(t, g.Join(t.Context(), id(n), "ann"))
	}
	for n := range shims {
		check(t, g.Leave(id(n*MaxContainers)))
	}
	pings.Store(0)
	for n := range shims {
		check(t, g.Join(t.Context(), id(n*MaxContainers), "ann"))
	}
	same(t, "the pings and the shims after each vacancy was filled", []int{int(pings.Load()), len(g.groups(""))}, []int{shims, shims})
}
