// Package survey gathers the facts about a cluster for package doctor. It is a client of the public HTTP API: it asks
// each master and agent about its machine, and lets them probe each other. It goes on without those that don't answer,
// and without a leader.
package survey

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/views"
	"mezzo/api/wire/condition"
	"mezzo/api/wire/routes"
	"mezzo/doctor"
	"mezzo/internal/liveness"
	"mezzo/internal/pause"
)

// Config says which cluster to examine.
type Config struct {
	Masters    []string     // "host:port" of some masters
	MasterHTTP *http.Client // for requests to any master

	Leader      string // "host:port"; empty if LeaderError is set
	LeaderError error
	Agents      *master.Response_GetAgents // the agents to examine; may be nil
	AgentHTTP   func(*master.Response_GetAgents_Agent) *http.Client

	Progress func(format string, args ...any) // may be called by several goroutines, but not at the same time
}

const (
	// parallel is the number of daemons that are asked at the same time.
	parallel = 32
	// catchUpTime is how long a replica may take to learn what the leader has.
	catchUpTime = 3 * time.Second
)

type survey struct {
	Config
	targets []*Target

	mu    sync.Mutex // guards facts and Progress
	facts doctor.Cluster
}

// Run examines the cluster. It also returns its daemons, for further requests.
func Run(ctx context.Context, cfg Config) (*doctor.Cluster, []*Target) {
	s := &survey{Config: cfg}
	if cfg.LeaderError != nil {
		s.facts.LeaderError = cfg.LeaderError.Error()
	}
	var statusErr error
	s.facts.Earlier, statusErr = s.replicas(ctx)
	sampled := time.Now()
	if statusErr != nil && cfg.LeaderError == nil {
		s.skip("the status of the replicas: %v", statusErr)
	}
	s.addMasters()
	s.addAgents()
	each(s, "examined %d of %d masters and agents", s.targets, func(t *Target) {
		if t.Addr != "" {
			t.examine(ctx)
		}
	})
	s.nameMasters()
	var group sync.WaitGroup
	group.Go(func() { s.probePorts(ctx) })
	group.Go(func() { s.readMissingClocks(ctx) })
	s.tryTunnels(ctx, s.network(ctx))
	s.findAsides(ctx)
	s.listVolumes(ctx)
	s.repository(ctx)
	group.Wait()
	if statusErr == nil {
		s.sampleAgain(ctx, sampled)
	}
	for _, t := range s.targets {
		s.facts.Daemons = append(s.facts.Daemons, t.Daemon)
	}
	slices.SortFunc(s.facts.Paths, func(a, b doctor.Path) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	slices.SortFunc(s.facts.Tunnels, func(a, b doctor.Tunnel) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return &s.facts, s.targets
}

// each calls work for all items, some at a time. If that takes long, it reports how many are done, and of how many.
func each[T any](s *survey, format string, items []T, work func(T)) {
	var group errgroup.Group
	group.SetLimit(parallel)
	done, reported := 0, time.Now()
	for _, item := range items {
		group.Go(func() error {
			work(item)
			s.mu.Lock()
			defer s.mu.Unlock()
			done++
			if time.Since(reported) > 5*time.Second && done < len(items) {
				s.Progress(format, done, len(items))
				reported = time.Now()
			}
			return nil
		})
	}
	_ = group.Wait() // work has no error
}

// skip notes something that could not be examined.
func (s *survey) skip(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.facts.Unchecked = append(s.facts.Unchecked, fmt.Sprintf(format, args...))
}

func (s *survey) master(addr string) *Target {
	return &Target{Daemon: doctor.Daemon{Role: doctor.Master, Name: addr, Addr: addr}, HTTP: s.MasterHTTP}
}

// replicas returns the status of the log, as the leader sees it, or else any master.
func (s *survey) replicas(ctx context.Context) ([]doctor.Replica, error) {
	addrs := s.Masters
	if s.Leader != "" {
		addrs = []string{s.Leader}
	}
	return liveness.First(ctx, addrs, func(ctx context.Context, addr string) (all []doctor.Replica, err error) {
		body, _, err := s.master(addr).send(ctx, "/log/status", nil, maxJSONBytes, healthTimeout)
		if err == nil {
			err = json.Unmarshal(body, &all)
		}
		return all, err
	})
}

// sampleAgain reads the status of the replicas a second time. A replica that is behind, or that was too busy to answer,
// gets catchUpTime from the first time.
func (s *survey) sampleAgain(ctx context.Context, sampled time.Time) {
	var end uint64
	for _, r := range s.facts.Earlier {
		end = max(end, r.End)
	}
	all, err := s.replicas(ctx)
	if err == nil && slices.ContainsFunc(all, func(r doctor.Replica) bool { return r.End < end }) {
		_ = pause.For(ctx, time.Until(sampled.Add(catchUpTime))) // the next request reports the error
		all, err = s.replicas(ctx)
	}
	if err != nil {
		s.skip("the status of the replicas: %v", err)
	}
	s.facts.Replicas = all
}

// addMasters adds the members of the log. The caller's list may be incomplete or outdated, so it is only the fallback.
func (s *survey) addMasters() {
	for _, r := range s.facts.Earlier {
		t := s.master(r.Addr)
		t.silent = r.Role == "unreachable"
		s.targets = append(s.targets, t)
	}
	if len(s.targets) == 1 {
		s.targets[0].via = s.Leader // such as the end of an SSH tunnel
	}
	if len(s.targets) > 0 {
		return
	}
	addrs := s.Masters
	if len(addrs) <= 1 && s.Leader != "" {
		addrs = []string{s.Leader}
	}
	for _, addr := range addrs {
		s.targets = append(s.targets, s.master(addr))
	}
}

func (s *survey) addAgents() {
	expired := map[string]bool{}
	for _, a := range s.Agents.GetExpiredAgents() {
		expired[a.GetAgentId().GetValue()] = true
	}
	for _, a := range s.Agents.GetAgents() {
		info := a.GetAgentInfo()
		t := &Target{Daemon: doctor.Daemon{Role: doctor.Agent, Name: info.GetHostname()}, HTTP: s.AgentHTTP(a), id: info.GetId().GetValue()}
		_, t.Addr, _ = strings.Cut(a.GetPid(), "@")
		t.Expired = expired[t.id]
		for _, c := range a.GetConditions() {
			t.Conditions = append(t.Conditions, c.GetMessage())
			t.NoAddress = t.NoAddress || c.GetType() == condition.AddressMissing
		}
		// An agent is also inactive while it is sick, or because an operator wants that.
		if !a.GetActive() && !a.GetDeactivated() && a.GetDrainInfo() == nil && t.Conditions == nil {
			t.Absent = "silent, or disconnected from the leader"
		}
		s.targets = append(s.targets, t)
	}
	absent := func(id, name, state string, port int32) {
		t := &Target{Daemon: doctor.Daemon{Role: doctor.Agent, Name: name, Absent: state, Expired: expired[id]}}
		if port != 0 {
			t.lastAddr = net.JoinHostPort(name, fmt.Sprint(port))
		}
		s.targets = append(s.targets, t)
	}
	for _, a := range s.Agents.GetExpiredAgents() {
		if a.AgentId == nil { // the masters have forgotten it
			absent("", a.GetHostname(), "unreachable", 0 /* port */)
		}
	}
	for _, a := range s.Agents.GetRecoveredAgents() {
		absent(a.GetId().GetValue(), a.GetHostname(), "not yet registered with the new leader", a.GetPort())
	}
	for _, a := range s.Agents.GetUnreachableAgents() {
		absent(a.GetAgentId().GetValue(), cmp.Or(a.GetHostname(), a.GetAgentId().GetValue()), "unreachable", a.GetPort())
	}
}

// nameMasters gives each master the name of the agent with the same address, or else the name that it reports.
func (s *survey) nameMasters() {
	for _, m := range s.targets {
		if m.Role != doctor.Master {
			continue
		}
		i := slices.IndexFunc(s.targets, func(a *Target) bool { return a.Role == doctor.Agent && hostOf(a.Addr) == hostOf(m.Addr) })
		if i >= 0 {
			m.Name = s.targets[i].Name
		} else if m.Machine != nil {
			m.Name = cmp.Or(m.Machine.Hostname, m.Name)
		}
	}
}

func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // empty if there is no address
	return host
}

// probePorts lets each master probe all other daemons, and each agent all masters.
func (s *survey) probePorts(ctx context.Context) {
	var all, masters []string
	for _, t := range s.targets {
		host := hostOf(t.Addr)
		if ip, _ := netip.ParseAddr(host); host == "" || host == "localhost" || ip.IsLoopback() {
			continue // other machines would call themselves
		}
		all = append(all, t.Addr)
		if t.Role == doctor.Master {
			masters = append(masters, t.Addr)
		}
	}
	each(s, "probed the ports from %d of %d masters and agents", s.targets, func(t *Target) {
		if t.Machine == nil {
			return
		}
		to := masters
		if t.Role == doctor.Master {
			to = slices.DeleteFunc(slices.Clone(all), func(addr string) bool { return addr == t.Addr })
		}
		for batch := range slices.Chunk(to, doctor.MaxTargets) {
			var paths []doctor.Path
			if err := t.call(ctx, "/debug/probe", batch, &paths); err != nil || len(paths) != len(batch) {
				s.skip("the paths from the %s on %s: %v", t.Role, t.Name, cmp.Or(err, errIncomplete))
				return
			}
			for i := range paths {
				paths[i].From, paths[i].To, paths[i].Offset = t.Name, batch[i], nil
			}
			s.mu.Lock()
			s.facts.Paths = append(s.facts.Paths, paths...)
			s.mu.Unlock()
		}
	})
}

var errIncomplete = errors.New("its answer is incomplete")

// network notes the problems that agents report, and returns the subnets of the cluster network.
func (s *survey) network(ctx context.Context) []routes.ListedSubnet {
	if s.Leader == "" {
		return nil
	}
	var l routes.Listing
	body, err := s.master(s.Leader).Get(ctx, "/network", 0)
	if err == nil {
		err = json.Unmarshal(body, &l)
	}
	if err != nil {
		s.skip("the cluster network: %v", err)
	}
	s.facts.Problems = l.Problems
	s.facts.PassedFirewalls = l.FirewallWarnings()
	s.facts.Firewalls = l.Firewalls
	s.facts.Encryption = l.Encryption
	return l.Subnets
}

// repository asks the leader where snapshots go.
func (s *survey) repository(ctx context.Context) {
	if s.Leader == "" {
		return
	}
	body, err := s.master(s.Leader).Get(ctx, repository.Path, 0)
	if err == nil {
		err = json.Unmarshal(body, &s.facts.Repository)
	}
	if err != nil {
		s.skip("the key for snapshots, and the backups of the masters: %v", err)
	}
}

// findAsides asks the leader for the records that it has set aside, the problems of its components, and the shims that have died.
func (s *survey) findAsides(ctx context.Context) {
	if s.Leader == "" {
		return
	}
	var a views.Attention
	body, err := s.master(s.Leader).Get(ctx, views.Path+"/attention?limit=20", 0)
	if err == nil {
		err = json.Unmarshal(body, &a)
	}
	if err != nil {
		s.skip("the stored records, and the leader's components: %v", err)
	}
	for _, p := range a.Problems {
		if p.Kind == views.PausedCluster || p.Kind == views.RevertedDisk {
			s.facts.OldDisks = append(s.facts.OldDisks, p)
		}
		if p.Kind == views.AccessProblem {
			s.facts.Access = append(s.facts.Access, p)
		}
		if p.Kind == views.MasterProblem && p.Next != "" { // The problems of replicas have no next step, and doctor judges those itself.
			s.facts.Components = append(s.facts.Components, p)
		}
	}
	s.facts.DeadShims = slices.DeleteFunc(slices.Clone(a.Problems), func(p views.Problem) bool { return p.Kind != views.DeadShim })
	s.facts.SetAside = slices.DeleteFunc(a.Problems, func(p views.Problem) bool {
		return p.Reason != reasons.SetAside
	})
}

// listVolumes asks the leader for the volumes of projects and runs.
func (s *survey) listVolumes(ctx context.Context) {
	for cursor := ""; s.Leader != ""; {
		var page views.List[views.Volume]
		body, err := s.master(s.Leader).Get(ctx, views.Path+"/volumes?current=true&limit=1000&cursor="+url.QueryEscape(cursor), 0)
		if err == nil {
			err = json.Unmarshal(body, &page)
		}
		if err == nil && page.Incomplete != "" {
			err = errors.New(page.Incomplete)
		}
		if err != nil {
			s.skip("the volumes: %v", err)
			return
		}
		s.facts.Volumes = append(s.facts.Volumes, slices.DeleteFunc(page.Items, func(v views.Volume) bool { return v.Resource != nil })...)
		if cursor = page.Next; cursor == "" {
			return
		}
	}
}
