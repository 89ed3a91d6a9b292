package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	wire "mezzo/api/mesos/v1/scheduler"
	"mezzo/api/resources"
	"mezzo/cli/volume"
)

// volumeSpec holds the flags of `mezzo run` about volumes.
type volumeSpec struct {
	values   []string // of --volume
	size     string
	knownNew bool
}

func (s *volumeSpec) addFlags(f *pflag.FlagSet) {
	f.StringArrayVarP(&s.values, "volume", "v", nil,
		"mount a volume, `SOURCE:/path[:ro]`. SOURCE is a path on the agent, or the name of a persistent volume,\n"+
			"which is created on first use. Can be repeated")
	f.StringVar(&s.size, "volume-size", "256MiB", "`amount` of disk reserved for each new persistent volume, written like --mem")
	f.BoolVar(&s.knownNew, "new-volumes", false, "create missing persistent volumes even if an agent that is away may have them")
}

// volumeName matches the names that Docker accepts for volumes.
var volumeName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,127}$`)

// parse returns the paths of the agent to mount, and the claim for persistent volumes, which may be nil.
func (s *volumeSpec) parse() (hostPaths []*v1.Volume, claim *volume.Claim, err error) {
	var named []volume.Mount
	for _, v := range s.values {
		parts := strings.Split(v, ":")
		mode := v1.Volume_RW
		if len(parts) == 3 && (parts[2] == "ro" || parts[2] == "rw") {
			if parts[2] == "ro" {
				mode = v1.Volume_RO
			}
			parts = parts[:2]
		}
		switch {
		case len(parts) != 2 || !path.IsAbs(parts[1]) || !path.IsAbs(parts[0]) && !volumeName.MatchString(parts[0]):
			return nil, nil, fmt.Errorf("--volume %q: want /host/path:/container/path or NAME:/container/path, "+
				"with :ro at the end to mount it read-only", v)
		case path.IsAbs(parts[0]):
			hostPaths = append(hostPaths, &v1.Volume{HostPath: &parts[0], ContainerPath: &parts[1], Mode: mode.Enum()})
		case slices.ContainsFunc(named, func(m volume.Mount) bool { return m.Name == parts[0] }):
			return nil, nil, fmt.Errorf("--volume %q: a task can mount a persistent volume only once", v)
		default:
			named = append(named, volume.Mount{Name: parts[0], Path: parts[1], ReadOnly: mode == v1.Volume_RO})
		}
	}
	if len(named) == 0 {
		return hostPaths, nil, nil
	}
	size, err := parseMiB("--volume-size", s.size)
	return hostPaths, &volume.Claim{Mounts: named, SizeMiB: size, KnownNew: s.knownNew}, err
}

// anonymousVolumeRole is the default role of a task with persistent volumes if the user has no principal.
const anonymousVolumeRole = "volumes"

// volumeRun handles the offers of a run whose task has persistent volumes. Package volume makes the decisions.
type volumeRun struct {
	*runFramework
	claimMu    sync.Mutex    // guards the fields below
	claim      *volume.Claim // its owner is set once identified is
	identified bool
}

// identify finds out which principal the master has given the framework. Disk can't be reserved for the role
// *, so in that case it moves the framework to the principal's own role, which every login may use.
func (r *volumeRun) identify(ctx context.Context) error {
	if r.identified {
		return nil
	}
	resp, err := r.op.get(ctx, master.Call_GET_FRAMEWORKS)
	if err != nil {
		return err
	}
	var info *v1.FrameworkInfo
	for _, f := range resp.GetGetFrameworks().GetFrameworks() {
		if f.GetFrameworkInfo().GetId().GetValue() == r.client.FrameworkID().GetValue() {
			info = f.GetFrameworkInfo()
		}
	}
	if info == nil {
		return fmt.Errorf("framework %s: %w", r.client.FrameworkID().GetValue(), errFrameworkEnded)
	}
	r.claim.Principal = info.GetPrincipal()
	r.claim.Role = r.role
	r.claim.RoleIsDefault = r.role == resources.DefaultRole
	if r.claim.RoleIsDefault {
		r.claim.Role = cmp.Or(info.GetPrincipal(), anonymousVolumeRole)
		info.Roles = []string{r.claim.Role}
		if err := r.client.UpdateFramework(ctx, &wire.Call_UpdateFramework{FrameworkInfo: info}); err != nil {
			return fmt.Errorf("persistent volumes need a role, and %q can't be used; choose one with --role: %w", r.claim.Role, err)
		}
	}
	r.identified = true
	return nil
}

// begin looks for the volumes after a subscription, because no offer may come before the role is right.
func (r *volumeRun) begin(ctx context.Context) {
	r.claimMu.Lock()
	defer r.claimMu.Unlock()
	if !r.identified {
		_, _, _ = r.place(ctx) // explain tries again, and shows an error that lasts
	}
}

// place asks the master where the volumes are. It ends the run if the user must decide how to go on. The
// caller must hold claimMu.
func (r *volumeRun) place(ctx context.Context) (volume.Placement, []*master.Response_GetAgents_Agent, error) {
	if err := r.identify(ctx); err != nil {
		return volume.Placement{}, nil, err
	}
	agents, err := r.op.get(ctx, master.Call_GET_AGENTS)
	if err != nil {
		return volume.Placement{}, nil, err
	}
	maintenance, err := r.op.get(ctx, master.Call_GET_MAINTENANCE_STATUS)
	if err != nil {
		return volume.Placement{}, nil, err
	}
	down := maintenance.GetGetMaintenanceStatus().GetStatus().GetDownMachines()
	p, err := r.claim.Place(volume.Cluster{Agents: agents.GetGetAgents(), Down: down})
	if err != nil {
		r.giveUp(ctx, err)
	}
	return p, agents.GetGetAgents().GetAgents(), err
}

// giveUp ends the run with err, unless its task has been launched.
func (r *volumeRun) giveUp(ctx context.Context, err error) {
	if r.launched() != nil {
		return
	}
	r.mu.Lock()
	r.ioErr = err
	r.mu.Unlock()
	r.stop(errors.Join(err, r.client.Teardown(ctx)))
}

// useOffer creates the missing volumes with one of the offers, or launches the task with one. It returns the
// others.
func (r *volumeRun) useOffer(ctx context.Context, offers []*v1.Offer) (unused []*v1.Offer, err error) {
	r.claimMu.Lock()
	defer r.claimMu.Unlock()
	if r.launched() != nil {
		return offers, nil
	}
	p, _, err := r.place(ctx)
	if err != nil {
		return offers, nil // try again with the next offers; explain shows an error that lasts
	}
	for i, o := range offers {
		res, fits := r.req.take(o)
		if !fits || o.GetAllocationInfo().GetRole() != r.claim.Role {
			continue
		}
		if volumes, ok := r.claim.Take(p, o); ok {
			res[0] = append(res[0], volumes...)
			return slices.Concat(offers[:i], offers[i+1:]), r.launch(ctx, o, res)
		}
		if sumScalar(usable(o.GetResources(), r.claim.Role, false), "disk") < r.diskNeeded(p) {
			continue // the volumes would tie the task to an agent on which it doesn't fit
		}
		if ops := r.claim.Create(p, o); ops != nil {
			return slices.Concat(offers[:i], offers[i+1:]), r.create(ctx, p, o, ops)
		}
	}
	return offers, nil
}

// diskNeeded returns the MiB of disk that the task and its missing volumes need.
func (r *volumeRun) diskNeeded(p volume.Placement) float64 {
	return r.req.total()["disk"] + r.claim.SizeMiB*float64(len(p.Missing))
}

// create sends the operations that create the missing volumes.
func (r *volumeRun) create(ctx context.Context, p volume.Placement, o *v1.Offer, ops []*v1.Offer_Operation) error {
	for _, m := range p.Missing {
		r.progress("volume %s: creating it on %s with %s, for the role %s", m.Name, o.GetHostname(), mib(r.claim.SizeMiB), r.claim.Role)
	}
	for _, op := range ops { // the master reports the failure only of an operation with an ID
		op.Id = &v1.OperationID{Value: proto.String(newTaskID("volume"))}
	}
	return r.client.Accept(ctx, []*v1.Offer{o}, ops, &v1.Filters{RefuseSeconds: proto.Float64(0)})
}

// onOperationUpdate ends the run if the master or the agent has refused to create a volume.
func (r *volumeRun) onOperationUpdate(ctx context.Context, s *v1.OperationStatus) error {
	if strings.Contains(s.GetMessage(), "invalid offers") { // the status of an operation has no reason field
		return nil // the offer was rescinded: try again with the next one
	}
	if s.GetState() == v1.OperationState_OPERATION_ERROR || s.GetState() == v1.OperationState_OPERATION_FAILED {
		r.giveUp(ctx, fmt.Errorf("create a volume: %s", oneLine(s.GetMessage())))
	}
	return nil
}

// explain returns why the task waits. w is its demand without the volumes.
func (r *volumeRun) explain(ctx context.Context, w demand) string {
	r.claimMu.Lock()
	defer r.claimMu.Unlock()
	if w.framework == nil {
		return "" // not subscribed yet
	}
	p, agents, err := r.place(ctx)
	if err != nil {
		return err.Error()
	}
	if p.Wait != "" {
		return p.Wait
	}
	w.role = r.claim.Role
	if len(p.Missing) > 0 {
		w.want = maps.Clone(w.want)
		w.want["disk"] = r.diskNeeded(p)
	}
	if p.Agent == "" {
		return w.whyUnmet(ctx, r.op, agents, 0)
	}
	agents = slices.DeleteFunc(agents, func(a *master.Response_GetAgents_Agent) bool { return a.GetAgentInfo().GetId().GetValue() != p.Agent })
	return "counting only the agent of the task's volumes, " + w.whyUnmet(ctx, r.op, agents, 0)
}
