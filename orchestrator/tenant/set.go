package tenant

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access/guard"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	"mezzo/api/mezzo/uploads"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/agentcall"
	"mezzo/internal/seal"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/budget"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/eventlog"
	"mezzo/orchestrator/hostnames"
	"mezzo/replog/state"
)

// Config has the settings of a Set.
type Config struct {
	MemoryCeilingBytes int64         // the memory limit of a task whose service names none
	Lease              time.Duration // how long a writer that may fail over runs without contact to the leader
	Suspended          []string      // the teams whose schedulers don't run; see suspend.go
	Prefix             string        // begins the names of all variables in the replicated log
	Release            string        // the version of this program
	HasVault           bool          // the masters can store secrets
	// Restored and LastRestore are the values of state.Config for all teams. Restored is zero unless the cluster is paused.
	Restored, LastRestore time.Time
	PauseCause            string // likewise
}

// Deps holds what a Set needs from the rest of the program.
type Deps struct {
	// All fields but Repositories and SealKey are required.
	Log      *slog.Logger
	Store    state.Store                          // write access to the replicated log during this term
	Stored   func(prefix string) []state.Variable // reads this master's copy of the variables
	Master   Master
	Guard    *guard.Guard
	Budget   budget.Budget
	Cluster  *cluster.Client
	Observer Observer
	Events   *eventlog.Log
	Names    *hostnames.Registry
	Steps    *agentcall.Client // calls agents for steps on volumes, and for requests to the replicas of sites
	// Keep returns an error unless an upload exists, and protects it until Uses reports it.
	Keep func(context.Context, uploads.Use) error
	// Repositories has the places and keys for snapshots. It may be nil.
	Repositories Repositories
	// SealKey encrypts the variables of one-off jobs. It is nil unless Config.HasVault is set.
	SealKey seal.Key
}

// Master is what tenants need from the master besides its public API.
type Master interface {
	Tasks(wanted func(*v1.FrameworkInfo) bool, visit func(*v1.Task)) error // the live tasks of some frameworks
	// KeepPorts replaces the published ports that a framework keeps, while that framework is not subscribed.
	KeepPorts(ids.FrameworkID, []*v1.Port) error
	// SetRoutes replaces the host names of a framework's running tasks.
	SetRoutes(ids.FrameworkID, []sites.TaskRoutes) error
	IsCurrent() bool                                          // as upgrade.Gate.IsCurrent
	RequireCurrent(ctx context.Context, feature string) error // as upgrade.Gate.RequireCurrent
	// Secret returns the value of a stored secret. It checks no permission.
	Secret(principal, name string) ([]byte, error)
}

// Observer is what tenants need from a cluster.Observer, which documents the methods.
type Observer interface {
	// The Set lets the Observer poll while there is at least one tenant.
	Start(running *supervise.Group)
	Stop()
	Hurry()

	Latest() *cluster.Observation
	ReadAgents(ctx context.Context) (*cluster.Observation, error)
	Locate(ctx context.Context, p volumes.Place) (volumes.Endpoint, error)

	RefreshInventories(ctx context.Context)
	InventoryNews(team string, seen *cluster.SeenInventories) ([]event.Inventory, cluster.Observation)
	Listings(wanted []event.Listed, seen *cluster.SeenInventories) []event.Listed
}

// Set runs the tenants of all teams during one term, which is one period in which this master leads. Nothing of it outlives the
// term, except what is in the replicated log. It is safe for concurrent use.
type Set struct {
	cfg   Config          // as passed to NewSet
	deps  Deps            // likewise
	ctx   context.Context // ends with the term
	began time.Time       // when the term did
	// Plans survey the bucket, and after a restore of the masters also the agents.
	bucketSurveys, agentSurveys lastSurveys
	// unreadable is set if the log has a tenant that this release can't identify. It never changes after Start.
	unreadable error

	mu      sync.Mutex         // protects tenants, and additions to running
	tenants map[string]*tenant // by team
	running supervise.Group    // all goroutines of the term

	discarding sync.Mutex  // held while a project of a suspended team is removed
	watches    teamWatches // the clients that wait for a change
}

// ErrNotLeading is the error for a request outside a term. Its class is errs.Unavailable, so clients try again.
var ErrNotLeading = fmt.Errorf("no master runs the services at this moment; try again in a second: %w", errs.Unavailable)

// NewSet returns the Set for the term that ends with ctx. Call Start before anything else.
func NewSet(ctx context.Context, cfg Config, d Deps) *Set {
	return &Set{cfg: cfg, deps: d, ctx: ctx, began: time.Now(), tenants: map[string]*tenant{}}
}

// Start starts the tenants that the replicated log has.
func (set *Set) Start() {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.paused() {
		set.running.Go(set.ctx, set.keepAdopting)
	}
	for _, v := range set.deps.Stored(set.cfg.Prefix + headerPrefix) {
		h, err := decodeHeader(v.Value())
		if err != nil {
			set.unreadable = fmt.Errorf("variable %s: %w: %w", v.Name(), err, errs.Unavailable)
			set.deps.Log.Error("can't load the services of a tenant", "err", set.unreadable)
			continue
		}
		set.start(h.Team, nil)
	}
}

// start starts a tenant, with its first request if that is not nil. The caller holds set.mu.
func (set *Set) start(team string, first *request) {
	added := newTenant(set, team)
	set.tenants[team] = added
	if len(set.tenants) == 1 {
		set.deps.Observer.Start(&set.running)
	}
	set.running.Go(set.ctx, func() {
		defer close(added.gone)
		added.run(first)
		set.mu.Lock()
		defer set.mu.Unlock()
		delete(set.tenants, team)
		if len(set.tenants) == 0 {
			set.deps.Observer.Stop()
		}
	})
}

// endPatience is how long the end of a term waits for a tenant that is in a long step.
const endPatience = 2 * time.Second

// Wait returns when all goroutines have ended, or after endPatience. The term must have ended. Nothing can interrupt a core, and
// one team must not keep this master from leading again. A busy tenant exits after its step, and saves and sends nothing.
func (set *Set) Wait() {
	set.mu.Lock() // a caller of start has either finished, or will see that the term is over
	set.tenants = nil
	set.mu.Unlock()
	ended := make(chan struct{})
	supervise.Go(set.ctx, func() {
		set.running.Wait()
		close(ended)
	})
	select {
	case <-ended:
	case <-time.After(endPatience):
		set.deps.Log.Warn("the scheduler of a team is still busy after the end of the term; `mezzo admin profile` shows with what")
	}
}

// list returns the tenants that match, sorted by team.
func (set *Set) list(match func(team string) bool) (all []*tenant) {
	set.mu.Lock()
	defer set.mu.Unlock()
	for team, one := range set.tenants {
		if match(team) {
			all = append(all, one)
		}
	}
	slices.SortFunc(all, func(a, b *tenant) int { return strings.Compare(a.team, b.team) })
	return all
}

// Teams returns the teams that match and have a tenant, sorted.
func (set *Set) Teams(match func(team string) bool) (names []string) {
	for _, one := range set.list(match) {
		names = append(names, one.team)
	}
	return names
}

// Wake makes each tenant look at what the Observer knows now. It does not block.
func (set *Set) Wake() {
	for _, one := range set.list(AnyTeam) {
		signal(one.observed)
	}
}

// each calls read on the goroutine of each tenant that matches, one after the other. It waits for each, so a read about
// other teams than the caller's must use Gather.
//
// Errors: that of read; errs.Unavailable.
func (set *Set) each(ctx context.Context, match func(team string) bool, read func(*tenant) error) error {
	for _, one := range set.list(match) {
		if err := one.do(ctx, read); err != nil && !errors.Is(err, errTenantGone) {
			return err
		}
	}
	if set.ctx.Err() != nil { // the tenants have gone with the term, so the result may lack some
		return ErrNotLeading
	}
	return nil
}

// with calls f on the goroutine of a tenant. If the tenant does not exist, it starts an empty one, which ends
// again unless f gives it something to do.
//
// Errors: that of f; errs.Conflict if there are too many tenants; errs.Unavailable.
func (set *Set) with(ctx context.Context, team string, f func(*tenant) error) error {
	for {
		r := newRequest(guard.Account(ctx), f)
		existing, err := set.findOrStart(team, r)
		switch {
		case err != nil:
			return err
		case existing == nil:
			return <-r.done
		}
		if err := existing.do(ctx, f); !errors.Is(err, errTenantGone) {
			return err
		}
	}
}

// withAgents is like with, for a request that is decided once, by the state of the agents. The tenant gets the master's current
// list first: the observer's is up to 30 seconds old, so it can lack what the user's previous command has done, and a new
// tenant has none.
func (set *Set) withAgents(ctx context.Context, team string, f func(*tenant) error) error {
	current, err := set.deps.Observer.ReadAgents(ctx)
	if err != nil {
		return err
	}
	return set.with(ctx, team, func(one *tenant) error {
		one.observeAgents(current)
		return f(one)
	})
}

// findOrStart returns the tenant if it exists. Otherwise it starts one with the request, and returns nil.
func (set *Set) findOrStart(team string, first *request) (*tenant, error) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.ctx.Err() != nil {
		return nil, ErrNotLeading
	}
	if existing := set.tenants[team]; existing != nil {
		return existing, nil
	}
	if len(set.tenants) >= teams.Max { // without certificates, every name is a team
		return nil, failure.Exhausted.Errorf("at most %d teams can have services or volumes; use one of those: %w", teams.Max, errs.Conflict)
	}
	set.start(team, first)
	return nil, nil
}
