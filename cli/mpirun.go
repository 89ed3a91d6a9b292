package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/resources"
	"mezzo/client/scheduler"
	"mezzo/client/scheduler/mpich"
	"mezzo/internal/pause"
)

const mpirunLong = `Run an MPI program on as many agents as it needs, and wait until it ends. The output of
all ranks appears here. The exit code is the program's, 125 if it could not run, or 130 if
you interrupted it.

You need MPICH:
  on this machine   mpiexec
  on the agents     hydra_pmi_proxy, and the program at the same path as here

Agents must be able to connect to this machine by its host name, or by --address.`

const mpirunExample = `  mezzo mpirun -n 3 ./hello
  mezzo mpirun -n 64 --ppn 16 --mem 2GiB /opt/solver/bin/solve --input case.dat
  mezzo mpirun -n 8 --address 10.0.0.5 --wdir /data ./program`

// mpiSpec holds the flags and arguments of `mezzo mpirun`, not validated yet.
type mpiSpec struct {
	ranks, perAgent int
	cpus, mem       string
	role, user      string
	address, wdir   string
	mpiexec         string
	quiet           bool
	program         []string
}

func mpirunCommand(d Deps) *cobra.Command {
	s := mpiSpec{cpus: "1", mem: "128", role: "*"}
	var o options
	cmd := &cobra.Command{
		Use:     "mpirun [flags] -n RANKS PROGRAM [ARG]...",
		Short:   "Run an MPI program on several agents and wait until it ends",
		Long:    mpirunLong,
		Example: mpirunExample,
	}
	o.addFlags(cmd, d)
	f := cmd.Flags()
	f.SetInterspersed(false) // flags after the program belong to the program
	f.IntVarP(&s.ranks, "ranks", "n", 1, "`number` of ranks")
	f.IntVar(&s.perAgent, "ppn", 0, "maximum `number` of ranks per agent (default: as many as fit)")
	f.StringVar(&s.cpus, "cpus", s.cpus, "`number` of CPUs for each rank")
	f.StringVar(&s.mem, "mem", s.mem, "`amount` of memory for each rank, in MiB or with a unit (64, 64MiB, 1GiB)")
	f.StringVarP(&s.user, "user", "u", "", "`name` of the user to run as (default: the agent's user)")
	f.StringVar(&s.address, "address", "", "`host` name or address at which agents reach this machine (default: its host name)")
	f.StringVar(&s.wdir, "wdir", "", "working `directory` on the agents (default: the same as here)")
	f.StringVar(&s.mpiexec, "mpiexec", "", "`path` of MPICH's mpiexec (default: mpiexec.hydra in PATH)")
	f.BoolVarP(&s.quiet, "quiet", "q", false, "print only the program's output")
	cmd.SetFlagErrorFunc(func(c *cobra.Command, err error) error { return &ExitError{Code: codeNotRun, Err: FlagError(c, err)} })
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s.program = args
		code, err := mpirun(cmd.Context(), d, &o, &s)
		switch {
		case err != nil:
			return &ExitError{Code: codeNotRun, Err: err}
		case code != 0:
			return &ExitError{Code: code}
		}
		return nil
	}
	return cmd
}

// rankResources checks s and returns the resources of one rank.
func (s *mpiSpec) rankResources() (resources.Resources, error) {
	cpus, cpusErr := parseCPUs("--cpus", s.cpus)
	mem, memErr := parseMiB("--mem", s.mem)
	problems := []error{cpusErr, memErr}
	if len(s.program) == 0 {
		problems = append(problems, errors.New("missing PROGRAM"))
	}
	if s.ranks < 1 || s.ranks > 1<<20 {
		problems = append(problems, fmt.Errorf("-n %d: want at least 1 rank", s.ranks))
	}
	if s.perAgent < 0 {
		problems = append(problems, fmt.Errorf("--ppn %d: want at least 1 rank", s.perAgent))
	}
	if err := errors.Join(problems...); err != nil {
		return resources.Resources{}, err
	}
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	return resources.Parse("cpus:"+number(cpus)+";mem:"+number(mem), resources.DefaultRole)
}

// mpiJob is the framework behind `mezzo mpirun`. It holds on to offers until all ranks (the
// processes of the MPI program) fit. It then starts MPICH's mpiexec locally and launches one task
// per agent. Each task runs a proxy that connects back to mpiexec and starts that agent's ranks (see
// package mpich).
type mpiJob struct {
	d       Deps                    // streams, clock and HTTP client of this process
	spec    *mpiSpec                // the command line
	op      *operator               // client of the operator API
	perRank resources.Resources     // the resources of one rank
	client  *scheduler.Client       // client of the scheduler API
	stop    context.CancelCauseFunc // ends the job; the cause determines the exit code
	offers  []*v1.Offer             // collected until all ranks fit; only the event handlers use it

	mu            sync.Mutex        // guards the fields below
	launched      bool              // the ranks were placed, so no more offers are needed
	fittingRanks  int               // number of ranks that fit into the collected offers
	running       map[string]string // tasks that have not ended: task ID → host name
	tasksEnded    chan struct{}     // closed when the last task has ended
	code          int               // the program's exit code; valid once mpiexecExited is set
	mpiexecExited bool              // mpiexec has exited, although tasks may still be running
}

// errProgramEnded is the cause with which the job is stopped after mpiexec has exited.
var errProgramEnded = errors.New("the program has ended")

func mpirun(ctx context.Context, d Deps, o *options, s *mpiSpec) (int, error) {
	if err := o.check(); err != nil {
		return 0, err
	}
	perRank, err := s.rankResources()
	if err != nil {
		return 0, err
	}
	if strings.Contains(s.program[0], "/") { // a relative path means nothing on the agents
		if s.program[0], err = filepath.Abs(s.program[0]); err != nil {
			return 0, err
		}
	}
	op, err := newOperator(o.clusterFlags, d)
	if err != nil {
		return 0, err
	}
	j := &mpiJob{d: d, spec: s, op: op, perRank: perRank, running: map[string]string{}, tasksEnded: make(chan struct{})}
	if err := j.initClient(ctx); err != nil {
		return 0, err
	}
	return j.run(ctx)
}

func (j *mpiJob) initClient(ctx context.Context) (err error) {
	hostname, _ := os.Hostname() // only for display, so it may be empty
	info := &v1.FrameworkInfo{
		User: proto.String(""), Name: proto.String("mezzo mpirun " + filepath.Base(j.spec.program[0])), Hostname: &hostname,
		Roles: []string{j.spec.role},
		Capabilities: []*v1.FrameworkInfo_Capability{
			{Type: v1.FrameworkInfo_Capability_MULTI_ROLE.Enum()},
			{Type: v1.FrameworkInfo_Capability_RESERVATION_REFINEMENT.Enum()},
			{Type: v1.FrameworkInfo_Capability_PARTITION_AWARE.Enum()},
		},
	}
	if err := j.op.actForTeam(ctx, info); err != nil {
		return err
	}
	j.spec.role = info.GetRoles()[0]
	j.client, err = scheduler.New(scheduler.Config{Master: j.op.masters, HTTP: j.d.HTTP, Framework: info})
	return err
}

// run subscribes, handles events until the job is stopped, and tears the framework down. It returns
// the exit code for `mezzo mpirun`.
func (j *mpiJob) run(ctx context.Context) (int, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	j.stop = stop
	var helpers sync.WaitGroup
	helpers.Go(func() {
		select {
		case <-j.d.Interrupts:
			stop(errInterrupted)
		case <-ctx.Done():
		}
	})
	helpers.Go(func() { j.explainWaiting(ctx) })
	helpers.Go(func() { stop(watchOutages(ctx, j.client.Outage, defaultMasterTimeout, j.op.progress)) })
	err := j.client.Run(ctx, scheduler.Handler{
		Subscribed: j.onSubscribed, Disconnected: j.onDisconnected, Offers: j.onOffers, Rescind: j.onRescind, Update: j.onUpdate,
	})
	cause := context.Cause(ctx) // read it before stop(err) sets one
	stop(err)
	helpers.Wait()
	// The teardown ends all remaining tasks. If it fails, the master ends them because the
	// framework has disconnected.
	teardownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	if j.client.FrameworkID() != nil {
		_ = j.client.Teardown(teardownCtx)
	}
	switch {
	case errors.Is(cause, errInterrupted):
		return codeInterrupted, nil
	case errors.Is(cause, errProgramEnded):
		return j.code, nil
	case cause != nil:
		return 0, cause
	}
	return 0, j.op.adviseLogin(err)
}

// onDisconnected fails if the job has never subscribed and no leader responds. Otherwise it returns
// nil, and the client reconnects.
func (j *mpiJob) onDisconnected(_ context.Context, err error) error {
	j.offers = nil // they are valid only in their subscription
	if j.client.FrameworkID() == nil {
		return j.op.giveUpSubscribing(err)
	}
	return nil
}

// onSubscribed reconciles the tasks, because their updates may have been lost with the old connection.
func (j *mpiJob) onSubscribed(ctx context.Context, _ *wire.Event_Subscribed) error {
	var tasks []*wire.Call_Reconcile_Task
	j.mu.Lock()
	for id := range j.running {
		tasks = append(tasks, &wire.Call_Reconcile_Task{TaskId: &v1.TaskID{Value: &id}})
	}
	j.mu.Unlock()
	if len(tasks) == 0 {
		return nil
	}
	return j.client.Reconcile(ctx, tasks...)
}

// onOffers collects offers until all ranks fit.
func (j *mpiJob) onOffers(ctx context.Context, offers []*v1.Offer) error {
	if j.isLaunched() {
		return j.client.Decline(ctx, nil, offers...)
	}
	for _, o := range offers {
		if err := j.keepOrDecline(ctx, o); err != nil {
			return err
		}
	}
	return j.launch(ctx)
}

// keepOrDecline keeps an offer if at least one rank fits into it. It declines smaller offers,
// because holding them would only block other frameworks. If the job already holds an offer for the
// same agent, it declines both, so that the master merges them into one offer.
func (j *mpiJob) keepOrDecline(ctx context.Context, o *v1.Offer) error {
	free, err := resources.FromProto(o.GetResources())
	if err != nil {
		return err
	}
	for i, h := range j.offers {
		if h.GetAgentId().GetValue() == o.GetAgentId().GetValue() {
			j.offers = append(j.offers[:i:i], j.offers[i+1:]...)
			return j.client.Decline(ctx, &v1.Filters{RefuseSeconds: proto.Float64(0)}, h, o)
		}
	}
	if _, ok := free.Unallocated().Find(j.perRank, j.spec.role); !ok {
		return j.client.Decline(ctx, nil, o)
	}
	j.offers = append(j.offers, o)
	return nil
}

func (j *mpiJob) onRescind(_ context.Context, id *v1.OfferID) error {
	for i, o := range j.offers {
		if o.GetId().GetValue() == id.GetValue() {
			j.offers = append(j.offers[:i:i], j.offers[i+1:]...)
			break
		}
	}
	return nil
}

func (j *mpiJob) isLaunched() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.launched
}

// placement is the number of ranks assigned to one offer, and the resources that they use.
type placement struct {
	offer *v1.Offer
	ranks int
	res   resources.Resources
}

// placeRanks fills the collected offers with ranks, in order and up to --ppn per agent. It returns
// the placements and the total number of ranks that fit.
func (j *mpiJob) placeRanks() (list []placement, fitting int, err error) {
	perAgent := map[string]int{}
	for _, o := range j.offers {
		free, err := resources.FromProto(o.GetResources())
		if err != nil {
			return nil, 0, err
		}
		s := placement{offer: o}
		for free = free.Unallocated(); fitting < j.spec.ranks; fitting++ {
			agent := o.GetAgentId().GetValue()
			part, ok := free.Find(j.perRank, j.spec.role)
			if !ok || j.spec.perAgent > 0 && perAgent[agent] == j.spec.perAgent {
				break
			}
			free, _ = free.Sub(part) // cannot fail, because part was found in free
			s.ranks, s.res = s.ranks+1, s.res.Add(part)
			perAgent[agent]++
		}
		if s.ranks > 0 {
			list = append(list, s)
		}
	}
	return list, fitting, nil
}

// launch starts the program if all ranks fit.
func (j *mpiJob) launch(ctx context.Context) error {
	list, fitting, err := j.placeRanks()
	if err != nil {
		return err
	}
	j.mu.Lock()
	j.fittingRanks = fitting
	j.mu.Unlock()
	if fitting < j.spec.ranks {
		return nil
	}

	// Start mpiexec first, because it supplies the command line of each agent's proxy.
	ranks := make([]int, len(list))
	used := map[*v1.Offer]bool{}
	for i, s := range list {
		ranks[i], used[s.offer] = s.ranks, true
	}
	job, err := mpich.Start(ctx, mpich.Config{
		Mpiexec: j.spec.mpiexec, Ranks: ranks, Address: j.spec.address, WorkDir: j.spec.wdir,
		Program: j.spec.program, Stdout: j.d.Stdout, Stderr: j.d.Stderr,
	})
	if err != nil {
		return err
	}

	// Launch one task per placement, and then decline the unused offers.
	tasks := make([]*v1.TaskInfo, len(list))
	j.mu.Lock()
	j.launched = true
	for i, s := range list {
		tasks[i] = j.task(s, job.Commands[i])
		j.running[tasks[i].GetTaskId().GetValue()] = s.offer.GetHostname()
	}
	j.mu.Unlock()
	go j.await(ctx, job)
	for i, s := range list {
		if err := j.client.Launch(ctx, s.offer, tasks[i]); err != nil {
			return err
		}
		j.progress("%d ranks sent to %s", s.ranks, s.offer.GetHostname())
	}
	for _, o := range j.offers {
		if !used[o] {
			if err := j.client.Decline(ctx, nil, o); err != nil {
				return err
			}
		}
	}
	j.offers = nil
	return j.client.Suppress(ctx)
}

// task returns the task that runs command, an MPICH proxy, for the ranks of s.
func (j *mpiJob) task(s placement, command string) *v1.TaskInfo {
	id := newTaskID("mpi")
	t := &v1.TaskInfo{
		Name: proto.String(filepath.Base(j.spec.program[0])), TaskId: &v1.TaskID{Value: &id}, AgentId: s.offer.GetAgentId(),
		Command: &v1.CommandInfo{Value: proto.String("exec " + command)}, Resources: s.res.Proto(), Container: sharedTmp(),
	}
	if j.spec.user != "" {
		t.Command.User = &j.spec.user
	}
	return t
}

// sharedTmp gives a task the agent's /tmp instead of its own, because the working directory
// may be in /tmp.
func sharedTmp() *v1.ContainerInfo {
	return &v1.ContainerInfo{Type: v1.ContainerInfo_MESOS.Enum(), Volumes: []*v1.Volume{{
		HostPath: proto.String("/tmp"), ContainerPath: proto.String("/tmp"), Mode: v1.Volume_RW.Enum(),
	}}}
}

// await waits for mpiexec to exit, gives the tasks up to drainTimeout to terminate, and then stops
// the job.
func (j *mpiJob) await(ctx context.Context, job *mpich.Job) {
	code, err := job.Wait()
	if err != nil {
		j.stop(err)
		return
	}
	j.mu.Lock()
	j.mpiexecExited, j.code = true, code
	j.mu.Unlock()
	select {
	case <-j.tasksEnded:
	case <-time.After(drainTimeout):
	case <-ctx.Done():
	}
	j.stop(errProgramEnded)
}

// onUpdate handles the end of tasks. If a task fails, mpiexec usually exits too, but it may also
// wait forever. So a failed task stops the job with an error after drainTimeout, unless the job has
// stopped by then.
func (j *mpiJob) onUpdate(_ context.Context, s *v1.TaskStatus) error {
	if !scheduler.Ended(s.GetState()) {
		return nil
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	host, ok := j.running[s.GetTaskId().GetValue()]
	if !ok {
		return nil
	}
	delete(j.running, s.GetTaskId().GetValue())
	if len(j.running) == 0 {
		close(j.tasksEnded)
	}
	if s.GetState() != v1.TaskState_TASK_FINISHED && !j.mpiexecExited {
		failed := fmt.Errorf("the ranks on %s: %s: %s", host, stateName(s.GetState()), oneLine(s.GetMessage()))
		time.AfterFunc(drainTimeout, func() { j.stop(failed) })
	}
	return nil
}

// explainWaiting prints how many ranks fit, whenever that number changes.
func (j *mpiJob) explainWaiting(ctx context.Context) {
	printed := -1
	for pause.For(ctx, noOfferAfter) == nil {
		j.mu.Lock()
		fitting, launched := j.fittingRanks, j.launched
		j.mu.Unlock()
		if launched {
			return
		}
		if fitting != printed && j.client.Outage() == nil {
			j.progress("waiting for free resources: %d of %d ranks fit, each with %s", fitting, j.spec.ranks, j.perRank)
			printed = fitting
		}
	}
}

// progress prints a progress message, unless --quiet is set.
func (j *mpiJob) progress(format string, args ...any) {
	if !j.spec.quiet {
		fmt.Fprintf(j.d.Stderr, "mezzo: "+format+"\n", args...)
	}
}
