package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"mezzo/images/imagetest"
	"mezzo/test/bench/guest"
)

// The images, and each replica's memory, which is small enough for all replicas to fit on one machine.
const (
	smallImage = registryHost + "/small:1"
	largeImage = registryHost + "/large:1"
	replicaMiB = 32
)

// service is the work that a system gets.
type service struct {
	name, image string
	replicas    int
	mark        int  // see replicaCommand; an update changes it
	apart       bool // at most one replica on each machine
	checked     bool // each second, an exec check adds a byte to checksFile; only mezzo can do that
}

// system is mezzo, a peer or a bare runtime. The commands that it returns run on the first machine, and don't wait for replicas.
type system interface {
	// start starts a manager and an agent on the first machine, and returns the system's version once it accepts work.
	start(o *observer, m *machine) string
	// join starts an agent on another machine, and returns once that agent accepts work.
	join(m *machine)
	deploy(s service, update bool) []string
	// settle returns once the system knows that all replicas run.
	settle(s service)
	remove(s service) []string
	// commands returns the commands for the rows ps, logs and exec. It omits those that the system lacks.
	commands(s service) map[string][]string
}

// observer measures one system in one round.
type observer struct {
	settings
	subject  subject
	system   system
	dir      string
	machines []*machine
	census   census
	lastMark int
}

// observe is the observer's main function. It prints samples.
func observe(s settings, subject subject) {
	if os.Getpid() != 1 {
		must(fmt.Errorf("-observe is internal; use -only=%s", subject.name))
	}
	o := &observer{settings: s, subject: subject, system: subject.make(), dir: value(os.Getwd()), census: census{}, lastMark: 100000}
	must(os.Chmod(o.dir, 0o755))
	must(syscall.Mount("proc", "/proc", "proc", 0, ""))
	shell("ip link set lo up; ip link add br0 address 02:00:00:00:00:01 up type bridge; ip addr add " + subnet + "1/24 dev br0")
	makeCgroup(filepath.Base(o.dir))
	listener := value(net.Listen("tcp", registryHost))
	server := http.Server{Handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))), ReadHeaderTimeout: o.patience}
	go func() { must(server.Serve(listener)) }()
	pushImage(smallImage, 0)
	o.emit(sample{Row: "version", Text: o.system.start(o, o.boot())})
	o.remove("", o.start("", o.service("warm", 1))) // now the image is unpacked, and the programs are in the page cache
	o.measureOneMachine()
	if o.wants("cold") || o.wants("loss") {
		o.system.join(o.boot())
		o.system.join(o.boot())
		o.measureThreeMachines()
	}
}

func pushImage(ref string, mib int) {
	must(remote.Write(value(name.ParseReference(ref, name.Insecure)), value(imagetest.Build(imagetest.Options{Padding: mib << 20}))))
}

// wants reports whether a group of rows is to be measured.
func (o *observer) wants(group string) bool {
	return listed(o.rows, group) && listed(o.subject.rows, group)
}

// rowIf returns the name of a row if its group is to be measured. Steps record nothing for an empty name.
func (o *observer) rowIf(group, row string) string {
	if o.wants(group) {
		return row
	}
	return ""
}

func (o *observer) emit(s sample) { must(json.NewEncoder(os.Stdout).Encode(s)) }

func (o *observer) record(row string, v float64) {
	guest.Progress(fmt.Sprintf("  %s: %.3g", row, v))
	o.emit(sample{Row: row, Value: v})
}

func (o *observer) service(name string, replicas int) service {
	o.lastMark++
	return service{name: name, image: smallImage, replicas: replicas, mark: o.lastMark}
}

func (o *observer) measureOneMachine() {
	if o.wants("idle") {
		o.measureIdle("empty")
	}
	if o.wants("start") {
		o.remove("", o.start("one", o.service("one", 1)))
	}
	if slices.ContainsFunc([]string{"idle", "start", "commands", "kill", "remove"}, o.wants) {
		many := o.start(o.rowIf("start", "many"), o.service("many", o.replicas))
		if o.wants("idle") {
			o.measureIdle("full")
		}
		if o.wants("commands") {
			o.measureCommands(many)
		}
		if o.wants("kill") {
			o.measureRepair("kill", many, func(running []int) {
				parent := stat(running[0], statParent)
				if parent <= 1 { // a signal to 0 would kill our own process group
					must(syscall.ESRCH)
				}
				must(syscall.Kill(parent, syscall.SIGKILL))
			})
			o.system.settle(many)
		}
		o.remove(o.rowIf("remove", "remove"), many)
	}
	if o.wants("check") {
		checked := o.service("checked", min(o.replicas, 5)) // few enough that no check waits for a CPU
		checked.checked = true
		o.measureChecks(o.start("", checked))
		o.remove("", checked)
	}
	if o.wants("update") {
		old := o.start("", o.service("update", o.updated()))
		updated := o.service(old.name, old.replicas)
		o.timed("update", o.system.deploy(updated, true), func(time.Duration) bool {
			return o.runs(updated) && len(o.census.replicas(old.mark)) == 0
		})
		o.system.settle(updated)
		o.remove("", updated)
	}
}

// updated returns the number of replicas that the rolling update replaces.
func (s settings) updated() int { return min(s.replicas, 10) }

func (o *observer) measureThreeMachines() {
	spread := func(name, image string, replicas int) service {
		s := o.service(name, replicas)
		s.image, s.apart = image, true
		return s
	}
	o.remove("", o.start("", spread("everywhere", smallImage, len(o.machines))))
	if o.wants("cold") {
		pushImage(largeImage, o.imageMiB)
		o.remove("", o.start("cold", spread("cold", largeImage, len(o.machines))))
	}
	if o.wants("loss") { // of two replicas, at least one is not on the manager's machine; the third machine is free
		o.measureRepair("loss", o.start("", spread("loss", smallImage, 2)), func(running []int) {
			o.machines[max(o.machineOf(running[0]), o.machineOf(running[1]))].powerOff()
		})
	}
}

// machineOf returns the index of the machine on which a process runs.
func (o *observer) machineOf(pid int) int {
	for ; pid > 1; pid = stat(pid, statParent) {
		if i := slices.IndexFunc(o.machines, func(m *machine) bool { return m.init.Pid == pid }); i >= 0 {
			return i
		}
	}
	return value(0, fmt.Errorf("a replica of %s runs on no machine", o.subject.name))
}

func (o *observer) runs(s service) bool { return len(o.census.replicas(s.mark)) >= s.replicas }

// calm waits until the machine uses less than a quarter of a CPU, but at most 3 s.
func calm() {
	const window = 300 * time.Millisecond
	for range 10 {
		before := machineCPU()
		time.Sleep(window)
		if machineCPU()-before < window.Seconds()/4 {
			return
		}
	}
}

// pollInterval bounds the error of all times, unless the machine is so slow that a look at /proc takes milliseconds.
const pollInterval = 10 * time.Millisecond

// timed runs a command, and records the time and the machine's CPU time until done returns true. done gets the time so far.
func (o *observer) timed(row string, command []string, done func(time.Duration) bool) {
	if row != "" {
		calm()
	}
	cpu, began := machineCPU(), time.Now()
	returned := make(chan string)
	go func() { returned <- o.machines[0].run(command...) }()
	until("the effect of "+strings.Join(command, " "), o.patience, pollInterval, func() bool { return done(time.Since(began)) })
	took := time.Since(began)
	cpu = machineCPU() - cpu
	<-returned
	if row != "" {
		o.record(row, took.Seconds())
		o.record(row+".cpu", cpu)
	}
}

// start deploys a service, and checks that the system has not left out any of the work.
func (o *observer) start(row string, s service) service {
	o.timed(row, o.system.deploy(s, false), func(time.Duration) bool { return o.runs(s) })
	o.system.settle(s)
	_, isBare := o.system.(*bare)
	networks, machines := map[string]bool{}, map[int]bool{}
	for _, pid := range o.census.replicas(s.mark) {
		networks[value(os.Readlink(procFile(pid, "ns/net")))] = true
		machines[o.machineOf(pid)] = true
		if !isBare && strings.Count(read(procFile(pid, "net/route")), "\n") < 2 {
			must(fmt.Errorf("a replica of %s has no route", s.name))
		}
		if limit := memoryLimit(pid); hasCgroups2() && (limit == 0 || limit > 2*replicaMiB<<20) {
			must(fmt.Errorf("a replica of %s has a memory limit of %d bytes, want %d MiB", s.name, limit, replicaMiB))
		}
	}
	if len(networks) != s.replicas || s.apart && len(machines) != s.replicas {
		must(fmt.Errorf("%d replicas of %s have %d network namespaces on %d machines", s.replicas, s.name, len(networks), len(machines)))
	}
	return s
}

// remove removes the only service. It also records when the first replica ends, which shows the wait before SIGTERM.
func (o *observer) remove(row string, s service) {
	var first time.Duration
	o.timed(row, o.system.remove(s), func(now time.Duration) bool {
		left := len(o.census.replicas(s.mark))
		if first == 0 && left < s.replicas {
			first = now
		}
		return left == 0 && !anyShim()
	})
	if row != "" {
		o.record(row+".first", first.Seconds())
	}
}

func (o *observer) measureIdle(row string) {
	calm()
	before, began := systemCPU(), time.Now()
	time.Sleep(o.idle)
	used := 0.0
	for pid, seconds := range systemCPU() { // a difference of sums would be negative after a helper has exited
		used += max(0, seconds-before[pid])
	}
	o.record(row+".cpu", 100*used/time.Since(began).Seconds())
	total, parts := systemMemory()
	o.record(row+".memory", total)
	o.record(row+".processes", float64(len(systemPIDs())))
	o.emit(sample{Row: row + ".parts", Text: parts})
}

func (o *observer) measureCommands(s service) {
	calm()
	for row, command := range o.system.commands(s) {
		var times []float64
		for range 5 {
			began := time.Now()
			out := o.machines[0].run(command...)
			times = append(times, 1000*time.Since(began).Seconds())
			if row == "ps" && strings.Count(out, "\n") < s.replicas || row == "logs" && !strings.Contains(out, "hello") {
				must(fmt.Errorf("%s printed %q", command, out))
			}
		}
		o.record(row, median(times))
	}
}

// checksFile is the file in which a replica counts its checks.
const checksFile = "/checks"

// measureChecks records the machine's CPU time for one exec check. That includes a share of what the daemons use at rest.
func (o *observer) measureChecks(s service) {
	count := func() (n int) {
		for _, pid := range o.census.replicas(s.mark) {
			n += len(read(procFile(pid, "root"+checksFile)))
		}
		return n
	}
	calm()
	cpu, before := machineCPU(), count()
	time.Sleep(o.idle)
	cpu, checks := machineCPU()-cpu, count()-before
	if checks == 0 {
		must(fmt.Errorf("no check of %s has run in %v", s.name, o.idle))
	}
	o.record("check", 1000*cpu/float64(checks))
}

// measureRepair records the time from a fault until a new replica runs. The fault gets the replicas' sleep processes.
func (o *observer) measureRepair(row string, s service, fault func(running []int)) {
	calm()
	old := o.census.replicas(s.mark)
	began := time.Now()
	fault(old)
	until("a new replica after the "+row, o.patience, pollInterval, func() bool {
		return slices.ContainsFunc(o.census.replicas(s.mark), func(pid int) bool { return !slices.Contains(old, pid) })
	})
	o.record(row, time.Since(began).Seconds())
}
