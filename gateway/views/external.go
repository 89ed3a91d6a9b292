package views

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/access"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/services"
	"mezzo/api/mezzo/sites"
	api "mezzo/api/mezzo/views"
	"mezzo/api/readable"
	"mezzo/gateway/views/catalog"
	"mezzo/internal/supervise"
)

// external has what snapshots lack. It is read from the master's API for all callers together, and only on demand.
type external struct {
	services source[workloads]
	volumes  source[[]api.Volume]
	masters  source[[]api.Master]
}

// workloads is what the orchestrator's status says. It is the zero value if the orchestrator does not answer.
type workloads struct {
	services []catalog.Service
	blocked  []services.BlockedJobs
}

// How long a request waits for a source, from the start of its fetch. It then goes on with the previous value.
const (
	briefly   = 250 * time.Millisecond // if the answer is useful without it
	patiently = 5 * time.Second
)

// A source is valid for this time, and then for so long for each byte that it took to read.
const (
	minSourceReuse        = time.Second
	sourceReusePerByte    = 5 * time.Microsecond
	sourceCooldownPerByte = sourceReusePerByte / 10 // like cooldownPerRow
	maxSourceAge          = 5 * time.Minute         // no request gets an older value
)

// source is a value that one goroutine at a time fetches in the background. The zero value has none yet.
type source[V any] struct {
	mu          sync.Mutex
	value       V
	fetched     time.Time     // when the fetch of value, or the running one, began
	expires     time.Time     // of value
	cooldownEnd time.Time     // when a request with ?current=true may begin the next fetch
	fetching    chan struct{} // closed when the running fetch ends; nil if there is none
}

// get returns the value. fetch returns a new one, and the bytes that it has read.
func (s *source[V]) get(c *call, patience time.Duration, fetch func(*term) (V, int)) V {
	if c.current {
		s.catchUp(c, fetch)
	} else {
		s.refresh(c, patience, fetch)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value
}

// refresh fetches a new value if the old one has expired.
func (s *source[V]) refresh(c *call, patience time.Duration, fetch func(*term) (V, int)) {
	var fetching chan struct{}
	var until time.Time
	supervise.Locked(&s.mu, func() {
		if s.fetching == nil && time.Now().After(s.expires) {
			s.start(c.term, fetch)
		}
		fetching, until = s.fetching, s.fetched.Add(patience)
	})
	if fetching != nil {
		select {
		case <-fetching:
		case <-time.After(time.Until(until)):
		case <-c.ctx.Done():
		}
	}
}

// catchUp waits patiently for a fetch that began after c's request arrived. Requests that wait share it.
func (s *source[V]) catchUp(c *call, fetch func(*term) (V, int)) {
	for until := time.Now().Add(patiently); time.Now().Before(until) && c.ctx.Err() == nil; {
		var fetching chan struct{}
		isCurrent, wake := false, until
		supervise.Locked(&s.mu, func() {
			isCurrent = s.fetching == nil && !s.fetched.Before(c.arrived)
			if !isCurrent && s.fetching == nil && !time.Now().Before(s.cooldownEnd) {
				s.start(c.term, fetch)
			}
			fetching = s.fetching
			if fetching == nil {
				wake = s.cooldownEnd
			}
		})
		if isCurrent {
			return
		}
		select {
		case <-fetching:
		case <-time.After(time.Until(wake)):
		case <-c.ctx.Done():
		}
	}
}

// start begins a fetch. The caller holds s.mu.
func (s *source[V]) start(t *term, fetch func(*term) (V, int)) {
	if time.Since(s.expires) > maxSourceAge {
		s.value = *new(V)
	}
	done := make(chan struct{})
	s.fetching, s.fetched = done, time.Now()
	supervise.Go(t.ctx, func() {
		v, bytes := fetch(t)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.value, s.fetching = v, nil
		s.expires = time.Now().Add(minSourceReuse + time.Duration(bytes)*sourceReusePerByte)
		s.cooldownEnd = time.Now().Add(minCooldown + time.Duration(bytes)*sourceCooldownPerByte)
		close(done)
	})
}

func (c *call) readExternalState() catalog.ExternalState {
	work := c.external.services.get(c, briefly, (*term).fetchServices)
	return catalog.ExternalState{
		Services: work.services, BlockedJobs: work.blocked,
		Volumes:  c.external.volumes.get(c, briefly, (*term).fetchVolumes),
		Masters:  c.external.masters.get(c, briefly, (*term).fetchMasters),
		Failures: c.cfg.Failures(), Suspended: c.cfg.Suspended, Pause: c.cfg.Pause(), AccessProblems: c.cfg.AccessProblems(),
		Repository: c.cfg.Repository(),
	}
}

// reader is the caller for what is read for all callers together. The catalog filters the results.
var reader = access.Caller{User: "views", Level: access.Viewer}

// fetch decodes the answer to a GET, and returns its size. After an error, v stays as it is.
func (t *term) fetch(target string, v any) int {
	body, err := t.own().Get(t.ctx, reader, target)
	if err == nil {
		err = json.Unmarshal(body, v)
	}
	if err != nil {
		t.log.Debug("can't read from the master", "path", target, "err", err)
	}
	return len(body)
}

// maxMessageBytes limits the message of a service.
const maxMessageBytes = 2000

func (t *term) fetchServices() (_ workloads, bytes int) {
	var all []catalog.Service
	var status services.Status
	bytes = t.fetch(services.Path+"?team=*&tasks=false", &status)
	if status.Projects != nil {
		all = []catalog.Service{}
	}
	for _, team := range status.UnknownTeams {
		all = append(all, catalog.Service{
			Ref: api.Ref{Kind: api.KindRole, ID: team, Name: "team " + team, Team: team}, State: "unknown",
			Message: "Its scheduler is busy or has failed, so the lists lack its services and volumes.",
		})
	}
	return workloads{append(all, servicesOf(time.Now(), status.Projects)...), status.BlockedJobs}, bytes
}

// returnWindow is how long a release that has gone back by itself needs attention.
const returnWindow = 24 * time.Hour

// blamedService returns the index of the service that stands for a project's failed release, or -1 if none needs attention. It is
// the first one if the way back has removed the service that has failed.
func blamedService(p *services.Project, now time.Time) int {
	if p.FailedRelease == nil || p.FailedRelease.Failure == nil {
		return -1
	}
	f := p.FailedRelease.Failure
	if f.WentBackTo != 0 && now.Sub(f.Time) > returnWindow {
		return -1
	}
	return max(0, slices.IndexFunc(p.Services, func(s services.Service) bool { return s.Name == f.Service }))
}

// servicesOf converts the services and jobs of projects.
func servicesOf(now time.Time, projects []services.Project) (all []catalog.Service) {
	for _, p := range projects {
		blamed := blamedService(&p, now)
		for i, s := range p.Services {
			ref := api.Ref{Kind: api.KindService, ID: s.Name, Name: p.Name + "/" + s.Name, Team: p.Team, Project: p.Name}
			if s.IsJob() {
				ref.Kind = api.KindJob
			}
			message := readable.Cut(cmp.Or(s.Message, p.Blocked), maxMessageBytes)
			allLoop := s.State == services.Failing && s.Failing >= s.Desired // Such replicas are ready only between their crashes.
			all = append(all, catalog.Service{
				Ref: ref, Framework: p.FrameworkID, State: string(s.State), Message: message, Restarts: s.Restarts,
				Reason: s.Reason, Detail: readable.Cut(s.Detail, maxMessageBytes),
				NotListening: s.NotListening > 0, Changed: cmp.Or(s.Rollout, &services.Rollout{}).Started,
				Well:      s.State == services.Healthy || s.OnlyClosedPort() || s.State == services.Completed || s.LastOutcome == services.Succeeded,
				ShouldRun: s.Desired > 0, Serves: s.Ready > 0 && !allLoop, Outage: s.Outage, FailedRun: s.FailedRun,
				Release: s.Release, CrashLoop: s.CrashLoop, Overdue: s.Overdue, HasNextRun: !s.NextRun.IsZero(),
				Sites: slices.DeleteFunc(slices.Clone(s.Sites), func(site sites.Site) bool { return !site.Certificate.HasFailed() }),
			})
			if i == blamed {
				all[len(all)-1].FailedRelease = p.FailedRelease
			}
		}
	}
	return all
}

// fetchVolumes returns nil if the orchestrator does not answer.
func (t *term) fetchVolumes() (all []api.Volume, bytes int) {
	var list services.Volumes
	bytes = t.fetch(services.VolumesPath+"?team=*", &list)
	if bytes > 0 {
		all = []api.Volume{}
	}
	for _, v := range list.Volumes {
		all = append(all, volumeOf(&v))
	}
	for _, old := range list.Copies {
		all = append(all, loneCopyOf(&old))
	}
	return all, bytes
}

// mastersBytes stands for the cost of asking the other masters, which makes their states valid for five more seconds.
const mastersBytes = int(5 * time.Second / sourceReusePerByte)

// replica is a row of `mezzo admin replog status`.
type replica struct {
	Addr, Role, Member, Release, Problem string

	End       uint64
	DiskBytes float64 `json:"disk_bytes"`
	Voters    []string
	Quorum    int
}

func (t *term) fetchMasters() (all []api.Master, bytes int) {
	var replicas []replica
	t.fetch("/log/status", &replicas)
	var leader replica
	if i := slices.IndexFunc(replicas, func(r replica) bool { return r.Role == "leads" }); i >= 0 {
		leader = replicas[i]
	}
	for _, r := range replicas {
		all = append(all, api.Master{
			Address: r.Addr, State: r.Role, Version: strings.TrimPrefix(r.Release, "mezzo "),
			Position: r.End, DiskBytes: r.DiskBytes, Problem: r.Problem,
			Member: r.Member, Votes: slices.Contains(leader.Voters, r.Addr), Quorum: leader.Quorum,
		})
	}
	// A master's replica has the master's address, unless the master is alone.
	self := t.master.Advertised()
	if len(all) == 1 {
		all[0].Address = self
	}
	var cluster discovery.Cluster
	t.fetch(discovery.Path, &cluster)
	for _, address := range append(cluster.Masters, self) {
		if !slices.ContainsFunc(all, func(m api.Master) bool { return m.Address == address }) {
			all = append(all, api.Master{Address: address, State: "unknown"})
		}
	}
	for i := range all {
		if m := &all[i]; m.Address == self {
			m.Leads, m.State, m.Elected, m.Version = true, "leader", t.began.UTC().Truncate(time.Millisecond), cmp.Or(m.Version, t.cfg.Version)
		} else if m.State == "leads" { // with --zk, for a moment
			m.State = "follows"
		}
	}
	return all, mastersBytes
}
