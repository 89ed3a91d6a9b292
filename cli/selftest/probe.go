package selftest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"time"

	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/views"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/doctor"
	"mezzo/internal/pause"
	"mezzo/internal/tasktool/workload"
)

const (
	cpuLimit  = 0.2 // the limit that is checked, in CPUs
	smallCPUs = 0.1 // the reservation of a short task
	taskMiB   = 96  // the memory of every task, and its limit
	excessMiB = 2 * taskMiB
	// serviceShare is the part of the free CPUs that the service reserves, as in test/bench/oversubscription. The ordinary job
	// reserves the rest, so the preemptible job can only get what the service leaves idle.
	serviceShare = 0.6

	minStarts, maxStarts = 3, 20 // how many tasks are timed
)

// probe measures one agent. Only one goroutine uses it at a time.
type probe struct {
	*run
	number int // of the machine in the report
	agent  *views.Agent
	image  spec.Image
	jobs   []*job // all that may have reached the cluster
	result machine
}

func (p *probe) progress(format string, args ...any) {
	p.op.Progress("machine %d: %s", p.number, output.OneLine(fmt.Sprintf(format, args...)))
}

// measure fills in p.result. The first error ends the measurements.
func (p *probe) measure(ctx context.Context) {
	m := &p.result
	m.Platform, m.Version = p.agent.Platform, p.agent.Version
	var facts doctor.Machine
	if err := p.op.AgentClient(p.agent).Do(ctx, client.Request{Path: "/debug/facts"}, &facts); err == nil && facts.Containers != nil {
		m.Runtime = fmt.Sprintf("containerd %.40s, %.40s", facts.Containers.Containerd, facts.Containers.Runtime)
	}
	for _, step := range []func(context.Context) error{p.timeStarts, p.checkCPULimit, p.checkMemoryLimit, p.load} {
		err := step(ctx)
		if err == nil {
			continue
		}
		m.Stopped = "a request to the cluster failed"
		if public, ok := errors.AsType[publicError](err); ok {
			m.Stopped = string(public)
		}
		if ctx.Err() == nil {
			p.progress("%v", err)
		}
		break
	}
	m.Checks = m.judge()
}

// timeStarts runs short tasks one after the other. The first one also describes the machine.
func (p *probe) timeStarts(ctx context.Context) error {
	p.progress("timing the start of tasks")
	var times []time.Duration
	for until := time.Now().Add(p.duration / 10); len(times) <= minStarts || len(times) <= maxStarts && time.Now().Before(until); {
		j, err := p.start(ctx, "start", cpus(smallCPUs, 1), "describe")
		if err != nil {
			return err
		}
		end, err := j.wait(ctx)
		if err != nil {
			return err
		}
		if !end.Succeeded() {
			return j.failure("failed")
		}
		if len(times) == 0 {
			lines, err := j.read(ctx)
			if err != nil {
				return err
			}
			p.result.Hardware = lines[0].Hardware
		}
		times = append(times, j.startedIn)
	}
	p.result.FirstStart, p.result.Starts = times[0], spreadOf(times[1:])
	return nil
}

// checkCPULimit runs two busy tasks that differ only in their limit. They run at the same time, so other load slows both.
func (p *probe) checkCPULimit(ctx context.Context) error {
	p.progress("checking the CPU limit")
	limited, err := p.start(ctx, "limited", cpus(smallCPUs, cpuLimit), "compute", "1")
	if err != nil {
		return err
	}
	control, err := p.start(ctx, "control", cpus(smallCPUs, 1), "compute", "1")
	if err != nil {
		return err
	}
	lines, err := observe(ctx, p.duration/30, 0 /* requests */, limited, control)
	if err != nil {
		return err
	}
	p.result.LimitedCPUs, _ = rates(lines[0])
	p.result.ControlCPUs, _ = rates(lines[1])
	return errors.Join(limited.kill(ctx), control.kill(ctx))
}

// checkMemoryLimit needs no control, because the tasks before it have run under the same limit.
func (p *probe) checkMemoryLimit(ctx context.Context) error {
	p.progress("checking the memory limit")
	j, err := p.start(ctx, "memory", cpus(smallCPUs, 1), "allocate", fmt.Sprint(excessMiB))
	if err != nil {
		return err
	}
	end, err := j.wait(ctx)
	switch {
	case err != nil:
		return err
	case end.Succeeded():
		p.result.Memory = failed
	case end.Reason == "container_limitation_memory":
		p.result.Memory = passed
	default:
		return j.failure("ended for another reason than its limit")
	}
	return nil
}

// load measures the service alone, beside an ordinary job, and beside that job and a borrower.
func (p *probe) load(ctx context.Context) error {
	m := &p.result
	if m.judgeCPU().Result == failed || m.Memory == failed {
		return publicError("a machine that does not enforce limits gets no load")
	}
	free := math.Floor(100*freeCPUs(p.agent)) / 100
	m.ServiceCPUs = math.Floor(100*serviceShare*free) / 100
	service, err := p.start(ctx, "service", cpus(m.ServiceCPUs, m.ServiceCPUs), "serve")
	if err != nil {
		return err
	}
	if m.Alone, err = p.period(ctx, "alone", service); err != nil {
		return err
	}
	m.OrdinaryCPUs = math.Round(100*(free-m.ServiceCPUs)) / 100
	ordinary, err := p.startBatch(ctx, "ordinary", m.OrdinaryCPUs, false /* borrows */)
	if err != nil {
		return err
	}
	if m.Ordinary, err = p.period(ctx, "beside an ordinary job", service, ordinary); err != nil {
		return err
	}
	idle, err := p.awaitIdle(ctx, m.ServiceCPUs/2)
	if err != nil {
		return err
	}
	size := math.Floor(90*min(idle, free)) / 100 // the idle amount varies, so a job of the full size might never start
	borrower, err := p.startBatch(ctx, "borrower", size, true /* borrows */)
	if err != nil {
		return err
	}
	m.BorrowedCPUs = size
	m.Borrowing, err = p.period(ctx, "beside a borrower too", service, ordinary, borrower)
	return err
}

// startBatch starts a job that uses all of its CPUs.
func (p *probe) startBatch(ctx context.Context, name string, n float64, borrows bool) (*job, error) {
	size := cpus(n, n)
	size.Revocable = borrows
	return p.start(ctx, name, size, "compute", fmt.Sprint(math.Ceil(n)))
}

// awaitIdle returns the CPUs that the agent lends. It waits for the amount want, and accepts less after patience. An agent lends
// nothing of a task's reservation in that task's first minute.
func (p *probe) awaitIdle(ctx context.Context, want float64) (idle float64, err error) {
	p.progress("waiting until the agent lends the service's idle CPUs")
	for deadline := time.Now().Add(patience); idle < want && time.Now().Before(deadline); {
		if err := pause.For(ctx, 2*time.Second); err != nil {
			return 0, err
		}
		a, err := cmdutil.View[views.AgentDetail](ctx, p.op, "agent", url.Values{"id": {p.agent.ID}})
		if err != nil {
			return 0, err
		}
		if a.Idle != nil { // a new leader does not know it at first
			idle = a.Idle.CPUs
		}
	}
	if idle < smallCPUs {
		return 0, publicError("the agent lends no idle CPUs: lending by usage is off, other work uses them, or it is not active")
	}
	return idle, nil
}

// period measures the service and the batch jobs that run beside it.
func (p *probe) period(ctx context.Context, name string, service *job, batch ...*job) (result period, err error) {
	length := p.duration / 4
	p.progress("measuring the service %s for %v", name, length.Round(time.Second))
	lines, err := observe(ctx, length, minRequests, slices.Concat([]*job{service}, batch)...)
	if err != nil {
		return result, err
	}
	result.Latency = spreadOf(latencies(lines[0]))
	result.ServiceUsed, _ = rates(lines[0])
	for _, ofJob := range lines[1:] {
		_, mib := rates(ofJob)
		result.MiBPerSecond += mib
	}
	return result, nil
}

// observe returns the lines that each job prints in a period. The period begins once all jobs are at work. It is extended, by
// patience at most, until the first job has answered that many requests.
func observe(ctx context.Context, length time.Duration, requests int, jobs ...*job) ([][]workload.Line, error) {
	lines, problems := make([][]workload.Line, len(jobs)), make([]error, len(jobs))
	collect := func(wait time.Duration) error {
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
		cmdutil.InParallel(len(jobs), func(i int) {
			var more []workload.Line
			more, problems[i] = jobs[i].catchUp(ctx)
			lines[i] = append(lines[i], more...)
		})
		return errors.Join(problems...)
	}
	for range 2 { // the first round waits for the slowest job, and the second drops its start
		if err := collect(0); err != nil {
			return nil, err
		}
	}
	clear(lines)
	err := collect(length)
	for deadline := time.Now().Add(patience); err == nil && len(latencies(lines[0])) < requests && time.Now().Before(deadline); {
		err = collect(10 * time.Second)
	}
	return lines, err
}

func latencies(lines []workload.Line) (all []time.Duration) {
	for _, line := range lines {
		all = append(all, line.Latencies...)
	}
	return all
}

// rates returns the CPUs that a job has used, and the MiB that it has hashed per second.
func rates(lines []workload.Line) (used, mib float64) {
	var seconds float64
	for _, line := range lines {
		seconds += line.Seconds
		used += line.CPUSeconds
		mib += line.MiB
	}
	if seconds <= 0 {
		return 0, 0
	}
	return used / seconds, mib / seconds
}
