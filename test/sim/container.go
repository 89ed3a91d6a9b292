package sim

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/core/task"
	agentlaunch "mezzo/agent/launch"
	"mezzo/agent/probe"
	"mezzo/agent/qos/revocable"
	"mezzo/agent/traffic"
	"mezzo/api/mesos/ids"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/sorted"
	"mezzo/isolator"
	"mezzo/network/view"
	"mezzo/orchestrator/taskinfo"
)

// container is a model of a container. The labels of its task say what its program does; see parseService.
type container struct {
	id        ids.ContainerID // the agent has chosen it
	host      *machine        // its machine
	task      *launched       // what it runs
	memBytes  int64           // its limit
	address   netip.Addr      // invalid until it has joined the cluster network
	networks  []*v1.NetworkInfo
	mounted   []string        // the volumes that it has, until it is removed
	volume    string          // the one that its program writes to; empty if none, or if the user has removed it
	anonymous bool            // the agent has chosen the name of that volume
	reported  []labels.Volume // its anonymous volume as its agent has last seen it, once its program has started
	first     firstWrite
	lease     lease

	surges     int                  // how many surges it is in; see usage.go
	sampled    revocable.Amount     // what it used when an agent last measured it; zero before that
	limitation *isolator.Limitation // set if the kernel has killed it

	aborted          bool   // the agent has given up the launch
	started, running bool   // its program has started, and has not ended
	exitCode         int    // of a program that has ended
	watcher          *agent // the process that waits for its exit, or nil
}

func (m *machine) container(id ids.ContainerID) *container {
	for _, c := range m.containers {
		if c.id == id {
			return c
		}
	}
	return nil
}

// digest returns the digest of the task's image. Images with different names differ, and no tag ever moves.
func (t *launched) digest() string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(t.image()))) }

// withoutDigest returns the name of an image without the digest to which it may be pinned.
func withoutDigest(image string) string {
	name, _, _ := strings.Cut(image, "@")
	return name
}

// launcher takes a container through the stages of its launch, within the agent's process.
type launcher struct {
	*container
	agent  *agent
	effect core.Launch
}

func launch(a *agent, e core.Launch) {
	c := &container{id: e.Container, host: a.host, task: a.w.checks.tasks[string(e.Owner.Task)], memBytes: e.Owner.Limits.MemLimitBytes}
	if e.Owner.Framework == reuserName {
		c.task = reusedTask(a.host, e.Owner.Task)
	}
	a.host.containers = append(a.host.containers, c)
	a.w.checks.checkAdmission(c)
	c.beginLease(e)
	l := launcher{c, a, e}
	gone := func() bool {
		return !slices.ContainsFunc(e.After, func(p core.Predecessor) bool { return a.host.container(p.Container) != nil })
	}
	l.await(gone, time.Hour, l.findVolume)
}

// target returns the directory that the program writes to.
func (l launcher) target() string {
	return cmp.Or(l.host.w.ledger.layouts[l.task.number(labelLayout)].target, "/data")
}

// findVolume finds the volume that the program will write to. If that is an anonymous one, it waits until no other container has it.
func (l launcher) findVolume() {
	plan := &l.effect.Plan
	for _, m := range plan.Spec.Mounts {
		named := slices.IndexFunc(plan.NamedVolumes, func(name string) bool { return m.Source == agentlaunch.NamedPath(plan.NamedDir, name) })
		switch {
		case m.Target != l.target():
		case m.Anonymous:
			l.volume, l.anonymous = spec.AnonymousName(plan.AnonymousPrefix, m.Target), true
		case named >= 0:
			l.volume = plan.NamedVolumes[named]
		}
	}
	if !l.anonymous {
		l.pull()
		return
	}
	holds := func(c *container) bool { return c.anonymous && slices.Contains(c.mounted, l.volume) }
	l.await(func() bool { return !slices.ContainsFunc(l.host.containers, holds) }, time.Hour, l.pull)
}

// await calls next when a condition holds, or after a time. An aborted launch fails instead.
func (l launcher) await(condition func() bool, limit time.Duration, next func()) {
	deadline := l.agent.w.elapsed + limit
	var poll func(time.Duration)
	poll = func(pause time.Duration) {
		l.agent.after(pause, func() {
			switch {
			case l.aborted:
				l.fail(errors.New("the launch was aborted"), nil)
			case condition() || l.agent.w.elapsed >= deadline:
				next()
			default:
				poll(min(2*pause, 250*time.Millisecond))
			}
		})
	}
	poll(5 * time.Millisecond)
}

func (l launcher) fail(err error, exitCode *int) {
	l.remove()
	l.agent.tell(core.LaunchFailed{Container: l.id, Err: err, Late: l.leaseRunOut(), ExitCode: exitCode, ImageDigest: l.task.digest()})
}

// pull prepares the volumes, and gets the image.
func (l launcher) pull() {
	if l.mounted = l.effect.Plan.NamedVolumes; l.anonymous {
		l.mounted = append(slices.Clip(l.mounted), l.volume)
	}
	if !l.checkData(l.mounted) {
		return
	}
	l.agent.after(l.host.chance.between(20*time.Millisecond, 2*time.Second), func() {
		if l.failsOnBrokenRuntime() {
			return
		}
		if l.host.w.site.buildOf(l.task).is(missing) {
			l.remove()
			l.agent.tell(core.LaunchFailed{Container: l.id, Err: errors.New("the registry has no such image")})
			return
		}
		if l.task.label(taskinfo.LabelPullOnly) != "" {
			l.fail(errors.New("no such command"), new(127))
			return
		}
		if l.task.service == reuserName { // the reuser's tasks use the host's network
			l.start()
			return
		}
		l.await(func() bool { return l.agent.routes.view.Config().Subnet.IsValid() }, view.SubnetPatience, l.connect)
	})
}

// checkData fails the launch, and returns false, unless it may use or create some volumes.
func (l launcher) checkData(names []string) bool {
	d := &l.host.disk
	for _, name := range names {
		dir, exists := d.volumes[name]
		found := agentlaunch.Found{Exists: exists, Data: dir.data}
		for _, retained := range sorted.Keys(d.aside) {
			if of, _, _ := volumes.ParseAside(retained); of == name {
				found.Retained = append(found.Retained, d.aside[retained].data.ID)
			}
		}
		if err := l.effect.Plan.CheckData(name, found); err != nil {
			l.fail(err, nil)
			return false
		}
	}
	return true
}

// createVolumes creates those of the container's volumes that the disk lacks, and stores their aliases.
func (l launcher) createVolumes() {
	for _, name := range l.mounted {
		if l.first.pending && name == l.volume {
			continue
		}
		if _, exists := l.host.disk.volumes[name]; !exists {
			data := l.effect.Plan.Claims[name].Data
			data.ID = cmp.Or(data.ID, l.host.newDataID())
			l.host.disk.volumes[name] = directory{data: data}
			l.host.volumesChanged()
		}
		if dir, alias := l.host.disk.volumes[name], l.effect.Plan.Claims[name].Alias; alias.Name != "" && alias != dir.alias {
			dir.alias = alias
			l.host.disk.volumes[name] = dir
			l.host.volumesChanged()
		}
	}
}

func (m *machine) newDataID() string { return fmt.Sprintf("%016x", m.chance.Uint64()) }

// connect gives the container an address, and waits until the other agents know it.
func (l launcher) connect() {
	a := l.agent
	subnet := a.routes.view.Config().Subnet
	if !subnet.IsValid() {
		l.fail(errors.New("the agent has no subnet"), nil)
		return
	}
	for taken := true; taken; {
		l.host.addresses++
		address := subnet.Addr().As4()
		address[3] += byte(2 + l.host.addresses%100)
		taken = slices.ContainsFunc(l.host.containers, func(c *container) bool { return c.address == netip.AddrFrom4(address) })
		l.address = netip.AddrFrom4(address)
	}
	addresses := []*v1.NetworkInfo_IPAddress{{Protocol: v1.NetworkInfo_IPv4.Enum(), IpAddress: new(l.address.String())}}
	for _, name := range l.effect.Plan.Spec.Network.Request.NetworkNames() {
		l.networks = append(l.networks, &v1.NetworkInfo{Name: &name, IpAddresses: addresses})
	}
	a.post(func() {
		a.routes.syncEndpoints()
		number := a.routes.tracker.Number()
		l.await(func() bool { return a.routes.tracker.IsConfirmed(number) }, traffic.Patience, l.start)
	})
}

// start runs the program. The agent learns of that a moment later.
func (l launcher) start() {
	w, c := l.agent.w, l.container
	if c.leaseRunOut() {
		l.fail(errors.New("its lease has run out"), nil)
		return
	}
	if !l.checkData(c.mounted) {
		return
	}
	l.delayFirstWrite()
	l.createVolumes()
	if c.anonymous && !c.first.pending {
		c.reported = []labels.Volume{{Name: c.volume, Target: l.target(), Written: true, ID: c.host.disk.volumes[c.volume].data.ID}}
	}
	c.started, c.running = true, true
	w.logf("%s starts on %s", c.task.id, c.host.name)
	w.checks.started(c)
	w.contest.noteStart(c.task)
	c.host.noteGrowth()
	drive(c)
	if takes, err := time.ParseDuration(c.task.label(labelTakes)); c.task.label(labelRanks) != "" {
		w.gangs.started(c.task, takes)
	} else if err == nil {
		w.after(takes, func() { c.exit(c.task.number(labelExit)) })
	}
	c.failIfSpoiled()
	c.guard()
	w.notice("start", c.host)
	l.agent.after(c.host.chance.between(time.Millisecond, 50*time.Millisecond), func() {
		l.agent.tell(core.Launched{Container: c.id, PID: 1, User: "0", Networks: c.networks, ImageDigest: l.task.digest(), Volumes: c.reported})
		c.watch(l.agent)
	})
}

// watch makes an agent wait for the exit of c.
func (c *container) watch(a *agent) {
	if c.watcher = a; c.running && c.anonymous {
		a.after(time.Millisecond, func() {
			c.look(a)
			a.tell(core.VolumesChecked{Container: c.id, Volumes: c.reported})
		})
	} else if !c.running {
		a.after(time.Millisecond, func() {
			c.look(a)
			exit := task.Exited{Code: c.exitCode, LeaseEnd: c.leaseEnd(), Limitation: c.limitation}
			a.tell(core.Exited{Container: c.id, Exit: exit, Volumes: c.reported})
		})
	}
}

// exit ends the program with an exit code, if it runs.
func (c *container) exit(code int) {
	if !c.running {
		return
	}
	c.host.w.ledger.write(c)
	c.stop()
	c.exitCode = code
	c.task.succeeded = code == 0
	c.host.w.site.exited(c.task)
	endDriver(c)
	c.host.w.notice("exit", c.host)
	if c.watcher != nil {
		c.watch(c.watcher)
	}
}

// stop ends the program without notifying the agent.
func (c *container) stop() {
	if c.running {
		c.running = false
		c.task.ended = c.host.w.log.led()
		c.host.w.contest.noteEnd(c.task)
		c.host.w.logf("%s ends on %s", c.task.id, c.host.name)
	}
}

func (c *container) remove() {
	c.stop()
	c.host.containers = slices.DeleteFunc(c.host.containers, func(other *container) bool { return other == c })
}

func act(a *agent, e core.Act) {
	c, chance := a.host.container(e.Container), a.host.chance
	switch {
	case e.Do == task.Destroy:
		a.after(chance.between(5*time.Millisecond, 300*time.Millisecond), func() {
			if c != nil {
				c.remove()
			}
			a.tell(core.Destroyed{Container: e.Container})
		})
	case c == nil:
	case e.Do == task.AbortLaunch:
		c.aborted = true
	case e.Do == task.SendKILL:
		a.after(time.Millisecond, func() { c.exit(137) })
	case c.task.label(labelStubborn) == "":
		a.w.after(chance.between(time.Millisecond, time.Second), func() { c.exit(143) })
	}
}

func resize(a *agent, e core.Resize) {
	if c := a.host.container(e.Container); c != nil {
		a.after(a.host.chance.between(time.Millisecond, 50*time.Millisecond), func() {
			c.memBytes = e.Limits.MemLimitBytes
			a.tell(core.Resized{Container: e.Container, Limits: e.Limits})
		})
	}
}

// checkPorts reports the ports of a program, which listens on all of them unless it is deaf.
func checkPorts(a *agent, e core.CheckPorts) {
	result := core.PortsChecked{Container: e.Container}
	if c := a.host.container(e.Container); c != nil && a.w.site.buildOf(c.task).is(deaf) {
		result.Missing, result.Reason = "nothing listens on port 80", reasons.NotListening
	} else {
		for _, p := range e.Ports {
			result.Served = append(result.Served, int(p.Target))
		}
	}
	a.after(time.Millisecond, func() { a.tell(result) })
}

// check runs a health check, which passes while the program runs, unless that is sick.
func check(a *agent, e core.Probe) {
	a.after(5*time.Millisecond, func() {
		c := a.host.container(e.Container)
		outcome := probe.Outcome{Done: true, OK: c != nil && c.running && !a.w.site.buildOf(c.task).is(sick)}
		a.tell(core.Probed{Container: e.Container, Kind: e.Kind, Number: e.Attempt.Number, Outcome: outcome})
	})
}
