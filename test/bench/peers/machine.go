package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"mezzo/test/bench/guest"
)

// The observer has the first address of the bridge, and serves the registry there.
const (
	subnet       = "192.0.2."
	registryHost = subnet + "1:5000"
)

// machine is a set of namespaces with its own address, cgroups, /run, /etc and /var/lib.
type machine struct {
	name, ip, dir string
	init          *os.Process
	cgroup        *os.File // the cgroup in which the machine's commands start; nil with cgroups v1
	patience      time.Duration
	off           atomic.Bool // powerOff was called
}

// bootScript runs in a machine's directory, and then stays as the process that reaps orphans. Its arguments are the
// machine's name, its cgroup, and the hierarchies of cgroups v1. The machine can't change the kernel's global settings.
const bootScript = `
name=$1 cgroup=$2
shift 2
mount --make-rprivate /
mount -n -t proc proc /proc
mkdir tmp lib cgroups proc
mount -n -t tmpfs -o mode=755 run /run
mount -n --bind lib /var/lib
for d in etc opt; do
	mkdir -p $d/upper $d/work
	mount -n -t overlay overlay -o lowerdir=/$d,upperdir=$PWD/$d/upper,workdir=$PWD/$d/work /$d
done
rm -rf /etc/mezzo /etc/docker /etc/containerd /etc/hosts /etc/resolv.conf /etc/machine-id
echo 127.0.0.1 localhost $name >/etc/hosts
echo nameserver ` + subnet + `1 >/etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
echo $name >/proc/sys/kernel/hostname
if [ $# = 0 ]; then
	mount -n -t cgroup2 cgroup2 cgroups
	mkdir cgroups/init
	echo 1 >cgroups/init/cgroup.procs
	for c in $(cat cgroups/cgroup.controllers); do echo +$c >cgroups/cgroup.subtree_control; done
else
	mount -n -t tmpfs -o mode=755 cgroups cgroups
	for h; do mkdir cgroups/${h##*/}; mount -n --bind $h/$cgroup cgroups/${h##*/}; done
fi
umount -nl /sys
mount -n -t sysfs sysfs /sys
mount -n --move cgroups /sys/fs/cgroup
mount -n -t proc proc proc # a user namespace needs one mount of /proc in which no file is covered
for d in kernel vm fs; do mount -n --bind -o ro /proc/sys/$d /proc/sys/$d; done
mount -n --make-rshared /
echo booted
exec env --ignore-signal=CHLD sleep infinity`

// boot adds a machine to the observer's bridge.
func (o *observer) boot() *machine {
	n := len(o.machines) + 1
	m := &machine{name: fmt.Sprint("m", n), ip: fmt.Sprint(subnet, 10+n), patience: o.patience}
	m.dir = filepath.Join(o.dir, m.name)
	must(os.Mkdir(m.dir, 0o755))
	cgroup := filepath.Join(filepath.Base(o.dir), m.name)
	makeCgroup(cgroup)
	cmd := exec.Command("sh", "-ec", bootScript, "boot", m.name, cgroup)
	cmd.Dir, cmd.Stderr = m.dir, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWPID,
	}
	if hasCgroups2() {
		root := value(os.Open(filepath.Join(cgroupRoot, cgroup)))
		defer root.Close()
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWCGROUP
		cmd.SysProcAttr.UseCgroupFD, cmd.SysProcAttr.CgroupFD = true, int(root.Fd())
	} else {
		cmd.Args = append(cmd.Args, hierarchies()...)
	}
	out := value(cmd.StdoutPipe())
	must(cmd.Start())
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		must(fmt.Errorf("%s did not boot: %w", m.name, cmd.Wait()))
	}
	m.init = cmd.Process
	if hasCgroups2() {
		m.cgroup = value(os.Open(filepath.Join(cgroupRoot, cgroup, "init")))
	}
	shell(fmt.Sprintf("ip link add name %s up master br0 type veth peer name eth0 netns %d", m.name, m.init.Pid))
	m.run("sh", "-ec", "ip link set lo up; ip addr add "+m.ip+"/24 dev eth0; ip link set eth0 up; ip route add default via "+subnet+"1")
	o.machines = append(o.machines, m)
	return m
}

// shell runs a script in the observer's namespaces.
func shell(script string) { must(guest.Shell(context.Background(), "", script)) }

// powerOff ends all processes of the machine. Their peers get no FIN or RST.
func (m *machine) powerOff() {
	m.off.Store(true)
	shell("ip link set dev " + m.name + " nomaster")
	must(m.init.Kill())
}

// command returns a command that runs on the machine.
func (m *machine) command(ctx context.Context, args ...string) *exec.Cmd {
	enter := []string{"-m", "-u", "-i", "-n", "-p", "-C", "-t", fmt.Sprint(m.init.Pid)}
	cmd := exec.CommandContext(ctx, "nsenter", slices.Concat(enter, args)...)
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "HOME="+m.dir, "TMPDIR="+m.dir+"/tmp", "NOMAD_ADDR=http://"+m.ip+":4646", "CHECKPOINT_DISABLE=1")
	if m.cgroup != nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(m.cgroup.Fd())}
	}
	return cmd
}

// try runs a command on the machine, and returns its output.
func (m *machine) try(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), m.patience)
	defer cancel()
	cmd := m.command(ctx, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %s: %w\n%s%s", m.name, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// run is like try, but a failure ends the round.
func (m *machine) run(args ...string) string { return value(m.try(args...)) }

// await repeats a command until it succeeds and ok accepts its output. It returns that output.
func (m *machine) await(ok func(string) bool, args ...string) (out string) {
	until(strings.Join(args, " "), m.patience, time.Second, func() bool {
		var err error
		out, err = m.try(args...)
		return err == nil && ok(out)
	})
	return out
}

func anything(string) bool { return true }

// daemon starts a daemon. If the daemon ends before powerOff, the round fails.
func (m *machine) daemon(name string, args ...string) {
	log := value(os.Create(filepath.Join(m.dir, name+".log")))
	defer log.Close()
	cmd := m.command(context.Background(), args...)
	cmd.Stdout, cmd.Stderr = log, log
	must(cmd.Start())
	go func() {
		_ = cmd.Wait() // how it ended is in cmd.ProcessState
		if !m.off.Load() {
			must(fmt.Errorf("%s on %s has ended: %v", name, m.name, cmd.ProcessState))
		}
	}()
}

// file writes a file into the machine's directory, and returns its path.
func (m *machine) file(name, text string) string {
	path := filepath.Join(m.dir, name)
	write(path, text)
	return path
}
