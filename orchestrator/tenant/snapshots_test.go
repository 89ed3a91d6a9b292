package tenant

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/master"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/api/mezzo/volumes"
	"mezzo/api/wire/grant"
	"mezzo/orchestrator/cluster"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/event"
	"mezzo/orchestrator/core/state"
)

// TestLowerRetentionNeedsPermission checks each way to change the policy of a volume that has scheduled snapshots.
func TestLowerRetentionNeedsPermission(t *testing.T) {
	quiet := slog.New(slog.DiscardHandler)
	g, err := guard.New(guard.Config{
		Rules: `{"destroy_volumes": [{"principals": {"values": ["ann"]}, "creator_principals": {"type": "NONE"}}]}`,
	}, guard.Deps{Log: quiet, Audit: quiet})
	if err != nil {
		t.Fatal(err)
	}
	policy := func(every time.Duration, keep string) *spec.SnapshotPolicy {
		return &spec.SnapshotPolicy{Every: spec.Duration(every), Keep: keep}
	}
	file := func(onVolume, onService *spec.SnapshotPolicy) *api.Submission {
		p := spec.Project{Name: "p", Volumes: []spec.Volume{{Name: "v", Snapshots: onVolume}}, Services: []spec.Service{{
			Name: "db", Snapshots: onService, Task: spec.Task{
				Image: spec.Image{Name: "x"}, NetworkMode: spec.NoNetwork, Mounts: []spec.Mount{{Kind: spec.VolumeMount, Source: "v", Target: "/v"}},
			},
		}}}
		p.SetDefaults()
		return &api.Submission{Data: api.DataChoice{Leave: true}, Project: p}
	}
	type commands = []api.SnapshotCommand
	one := func(verb api.SnapshotVerb, p *spec.SnapshotPolicy) api.SnapshotCommand {
		return api.SnapshotCommand{Verb: verb, Volumes: []string{"v"}, Policy: p}
	}
	all := func(p *spec.SnapshotPolicy) api.SnapshotCommand {
		return api.SnapshotCommand{Verb: api.Protect, All: true, Policy: p}
	}
	const day = 24 * time.Hour
	usual, least := policy(day, "30"), policy(day, "1")
	for name, c := range map[string]struct {
		line    *spec.SnapshotPolicy // in the file at first
		before  commands
		command api.SnapshotCommand
		file    *api.Submission // in place of command
		allowed bool
	}{
		"fewer":                  {line: usual, command: one(api.Protect, least)},
		"another unit":           {line: usual, command: one(api.Protect, policy(day, "30mo"))},
		"a flood of new ones":    {line: usual, command: one(api.Protect, policy(time.Minute, "30,1mo"))},
		"off, and then fewer":    {before: commands{one(api.Unprotect, nil)}, command: one(api.Protect, least)},
		"the team's default":     {before: commands{all(usual)}, command: all(least)},
		"a reset":                {line: least, before: commands{one(api.Protect, usual)}, command: one(api.ResetPolicy, nil)},
		"the volume's line":      {line: usual, file: file(least, nil)},
		"the service's line":     {line: usual, file: file(nil, least)},
		"a removed line":         {line: usual, before: commands{all(least)}, file: file(nil, nil)},
		"more":                   {line: usual, command: one(api.Protect, policy(day, "30,6mo")), allowed: true},
		"more often, as long":    {line: usual, command: one(api.Protect, policy(time.Hour, "30,30d")), allowed: true},
		"less often":             {line: usual, command: one(api.Protect, policy(2*day, "")), allowed: true},
		"off":                    {line: usual, command: one(api.Unprotect, nil), allowed: true},
		"a default that loses":   {line: usual, command: all(least), allowed: true},
		"a line that keeps more": {line: usual, file: file(policy(day, "40"), nil), allowed: true},
	} {
		t.Run(name, func(t *testing.T) {
			shop := newShop(t)
			shop.set.deps.Guard, shop.records = g, &records{}
			shop.seen.Agents = &master.Response_GetAgents{}
			shop.core, err = core.New(state.Config{}, map[string][]byte{
				"protect/book/v":        []byte(`{"keep": "30", "every": "24h", "repositories": [{"store": {"s3": "s3://b"}}]}`),
				"protect/snapshot/v/s1": []byte(`{"id": "s1", "store": "s3://b", "state": "good", "sequence": 1}`),
			})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := shop.core.Submit(time.Now(), *file(c.line, nil), state.Author{Name: "root", Grant: grant.Everything()}); err != nil {
				t.Fatal(err)
			}
			controller := shop.core.Snapshots(time.Now())
			for _, command := range c.before {
				if _, err := controller.Command(command); err != nil {
					t.Fatal(err)
				}
			}
			try := func(login string) error {
				caller := access.Caller{Principal: login}
				if c.file == nil {
					return shop.allowSnapshotCommand(caller, c.command, controller.Concerned(c.command))
				}
				_, err := shop.submit(t.Context(), caller, c.file, nil, true /* dryRun */)
				return err
			}
			if err := try("bob"); err != nil {
				t.Errorf("with the permission: %v", err)
			}
			if err := try("ann"); c.allowed != (err == nil) ||
				err != nil && (!errors.Is(err, errs.Forbidden) || !strings.Contains(err.Error(), "snapshots of v")) {
				t.Errorf("without the permission: got %v; allowed: %t", err, c.allowed)
			}
		})
	}
}

// downBucket is a bucket that fails.
type downBucket struct{ Repositories }

func (downBucket) Bucket() string  { return "s3://b" }
func (downBucket) Keyring() string { return "" }
func (downBucket) Stored(context.Context, string, volumes.Store, volumes.Endpoint) ([]string, error) {
	return nil, errs.Unavailable
}

// TestSurveysReportSilentStores checks that the plan of a restore or a recovery learns of each store that may have further snapshots.
func TestSurveysReportSilentStores(t *testing.T) {
	shop := newShop(t)
	shop.set.deps.Repositories = downBucket{}
	restore := api.TransferRequest{Kind: api.Restore}
	if got, err := shop.set.FindSnapshots(t.Context(), access.Caller{}, "shop", restore, nil); len(got) != 1 || err != nil {
		t.Errorf("the bucket: got %q, %v", got, err)
	}
	plan := api.Transfers{Transfers: []api.Transfer{{Volumes: []api.TransferVolume{{Name: "x"}}}}}
	agents := &master.Response_GetAgents{Agents: []*master.Response_GetAgents_Agent{{}}}
	if got, err := shop.set.surveyAgents(t.Context(), "shop", "lost", plan, agents); len(got) != 1 || err != nil {
		t.Errorf("an agent: got %q, %v", got, err)
	}
}

// countedStores counts the stores that are asked. None of them answers.
type countedStores struct {
	downBucket
	asked *atomic.Int32
}

func (countedStores) Bucket() string { return "" }
func (s countedStores) Stored(context.Context, string, volumes.Store, volumes.Endpoint) ([]string, error) {
	s.asked.Add(1)
	return nil, errs.Unavailable
}

// laggingObserver has a last round that is older than the master's list of agents.
type laggingObserver struct {
	fixedObserver
	current *master.Response_GetAgents
}

func (o laggingObserver) ReadAgents(context.Context) (*cluster.Observation, error) {
	return &cluster.Observation{Agents: o.current}, nil
}

// TestRestoredMastersSurveyAgents checks when the masters ask the agents for snapshots before a plan, and when they doubt the result.
// In each case, the observer's last round lacks an agent.
func TestRestoredMastersSurveyAgents(t *testing.T) {
	answering := &master.Response_GetAgents{Agents: []*master.Response_GetAgents_Agent{{DiskId: new("D")}, {} /* without the ID of its disk */}}
	away := &master.Response_GetAgents{UnreachableAgents: []*master.Response_GetAgents_UnreachableAgent{{Hostname: new("a")}}}
	const day = 24 * time.Hour
	project := map[string][]byte{"project/p": []byte(`{"name":"p"}`)}
	never, lately, longAgo := time.Time{}, time.Now().Add(-29*day), time.Now().Add(-31*day)
	for name, c := range map[string]struct {
		records       map[string][]byte
		lastRestore   time.Time
		agents        *master.Response_GetAgents
		asked, doubts int
	}{
		"no restore":                    {project, never, answering, 0, 0},
		"a restore":                     {project, lately, answering, 1, 1},
		"a restore long ago":            {project, longAgo, answering, 0, 0},
		"a restore, and a lost machine": {project, lately, away, 0, 1},
		"a team that the backup lacks":  {nil, lately, away, 0, 1},
		"a new cluster":                 {nil, never, answering, 1, 0},
	} {
		shop := newShop(t)
		var err error
		if shop.core, err = core.New(state.Config{LastRestore: c.lastRestore}, c.records); err != nil {
			t.Fatal(err)
		}
		go func() {
			r := <-shop.requests
			r.done <- r.run(shop)
		}()
		stores := countedStores{asked: new(atomic.Int32)}
		lastRound := fixedObserver{round: &cluster.Observation{Agents: away}}
		shop.set.deps.Repositories, shop.set.deps.Observer = stores, laggingObserver{lastRound, c.agents}
		got, err := shop.set.surveyAfterRestore(t.Context(), "shop")
		if asked := int(stores.asked.Load()); asked != c.asked || len(got) != c.doubts || err != nil {
			t.Errorf("%s: asked %d agents, and got %q, %v; want %d agents and %d warnings", name, asked, got, err, c.asked, c.doubts)
		}
	}
}

// TestSnapshotCommandsAwaitAgents checks that a new leader postpones the commands that would treat a reconnecting agent as down.
func TestSnapshotCommandsAwaitAgents(t *testing.T) {
	agents := &master.Response_GetAgents{RecoveredAgents: []*v1.AgentInfo{{Id: &v1.AgentID{Value: new("S1")}, Hostname: new("a")}}}
	v := []string{"v"}
	for name, c := range map[string]struct {
		command api.SnapshotCommand
		later   error // the result when the leader is no longer new
	}{
		"remove":          {api.SnapshotCommand{Verb: api.RemoveSnapshots, Volumes: v, All: true}, errs.Conflict},
		"remove by force": {api.SnapshotCommand{Verb: api.RemoveSnapshots, Volumes: v, All: true, Force: true}, nil},
		"verify":          {api.SnapshotCommand{Verb: api.VerifySnapshots, Volumes: v}, errs.Conflict},
		"verify all":      {api.SnapshotCommand{Verb: api.VerifySnapshots, Volumes: v, All: true}, nil},
		"scan all":        {api.SnapshotCommand{Verb: api.ScanSnapshots, All: true}, nil},
	} {
		shop := newShop(t)
		var err error
		shop.core, err = core.New(state.Config{}, map[string][]byte{
			"protect/book/v":        []byte(`{"repositories": [{"store": {"host": "a", "port": 5051}}]}`),
			"protect/snapshot/v/s1": []byte(`{"id": "s1", "store": "a:5051", "state": "good", "sequence": 1}`),
		})
		if err != nil {
			t.Fatal(err)
		}
		shop.core.Handle(time.Now(), event.Agents{Agents: agents})
		shop.set.began = time.Now()
		if _, err := shop.commandSnapshots(c.command); !errors.Is(err, errs.Unavailable) {
			t.Errorf("%s after an election: got %v", name, err)
		}
		shop.set.began = time.Now().Add(-time.Hour)
		if _, err := shop.commandSnapshots(c.command); !errors.Is(err, c.later) {
			t.Errorf("%s later: got %v, want %v", name, err, c.later)
		}
	}
	if got := warnOfReconnecting(agents, ""); len(got) != 1 {
		t.Errorf("a scan that has missed an agent has the warnings %q", got)
	}
}

// TestDefaultSnapshotsAwaitTheUpgrade checks that default snapshots begin only when the whole cluster runs this release.
func TestDefaultSnapshotsAwaitTheUpgrade(t *testing.T) {
	one := newShop(t)
	one.core, _ = core.New(state.Config{}, nil)
	for _, master := range []testMaster{mixedMaster{}, idleMaster{}} {
		useMaster(one.set, master)
		one.observe()
		if got := one.core.Snapshots(time.Now()).DefaultEnabled(); got != master.IsCurrent() {
			t.Errorf("with %T, default snapshots are enabled: %t", master, got)
		}
	}
}
