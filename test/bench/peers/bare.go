package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	specs "github.com/opencontainers/runtime-spec/specs-go"
)

// bare is the baseline: an OCI runtime alone. Its containers have namespaces and a memory limit, but no image, shim, log,
// address or seccomp profile. It has only one machine.
type bare struct {
	runtime string
	first   *machine
}

func (b *bare) start(_ *observer, m *machine) string {
	b.first = m
	m.run("sh", "-ec", `cd "$0"; mkdir -p root/bin root/proc root/dev; cp "$(command -v busybox)" root/bin
		for p in sh sleep true; do ln -s busybox root/bin/$p; done`, m.dir)
	version, _, _ := strings.Cut(m.run(b.runtime, "--version"), "\n")
	return version
}

func (b *bare) join(*machine) {}

func (b *bare) settle(service) {}

// forAll returns a command that runs a script for all containers of a service at once, with the container's name in $c.
func (b *bare) forAll(s service, script string) []string {
	const loop = `cd %s; for c in %s.*; do %s >>runtime.log 2>&1 & all="$all $!"; done; for p in $all; do wait $p; done`
	return []string{"sh", "-ec", fmt.Sprintf(loop, b.first.dir, s.name, script)}
}

func (b *bare) deploy(s service, _ bool) []string {
	for i := 1; i <= s.replicas; i++ {
		name := fmt.Sprint(s.name, ".", i)
		must(os.Mkdir(filepath.Join(b.first.dir, name), 0o755))
		b.first.file(name+"/config.json", asJSON(specs.Spec{
			Version: "1.0.2",
			Root:    &specs.Root{Path: b.first.dir + "/root"},
			Process: &specs.Process{Args: replicaCommand(s.mark), Cwd: "/", Env: []string{"PATH=/bin"}},
			Mounts:  []specs.Mount{{Destination: "/proc", Type: "proc", Source: "proc"}, {Destination: "/dev", Type: "tmpfs", Source: "tmpfs"}},
			Linux: &specs.Linux{
				CgroupsPath: "/" + name,
				Resources:   &specs.LinuxResources{Memory: &specs.LinuxMemory{Limit: new(int64(replicaMiB << 20))}},
				Namespaces:  []specs.LinuxNamespace{{Type: "pid"}, {Type: "mount"}, {Type: "network"}, {Type: "ipc"}, {Type: "uts"}},
			},
		}))
	}
	return b.forAll(s, b.runtime+" run --detach --bundle $c $c")
}

func (b *bare) remove(s service) []string { return b.forAll(s, b.runtime+" delete --force $c") }

func (b *bare) commands(s service) map[string][]string {
	return map[string][]string{"ps": {b.runtime, "list"}, "exec": {b.runtime, "exec", s.name + ".1", "/bin/true"}}
}
