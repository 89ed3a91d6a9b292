package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/resources/shortage"
	"mezzo/api/mezzo/reasons"
	"mezzo/api/mezzo/sites"
	"mezzo/api/mezzo/teams"
	api "mezzo/api/mezzo/views"
	"mezzo/api/mezzo/webhooks"
	"mezzo/api/readable"
	"mezzo/api/wire/condition"
)

var problemKinds = []api.ProblemKind{
	api.PausedCluster, api.ServiceDown, api.MasterProblem, api.AgentAway, api.SickAgent, api.RevertedDisk,
	api.StuckShim, api.DeadShim, api.CrashLoop, api.MemoryKill,
	api.ServiceProblem, api.VolumeProblem, api.BackupProblem, api.AccessProblem, api.WaitingWork, api.SlowAgent, api.StalledTask,
	api.UnhealthyTask, api.ThrottledTask, api.FailedTask,
}

const (
	// Tasks of one name are in a crash loop if loopFailures of them have failed within loopWindow, as the same replica.
	loopFailures = 3
	loopWindow   = 10 * time.Minute
	// awayWindow is how long an unreachable agent needs attention. The master remembers it for weeks.
	awayWindow = 24 * time.Hour
)

// finding is a problem that has not been put into words yet. Most findings are only counted.
type finding struct {
	weight   float64 // the largest comes first: usually a time
	id       string  // orders findings of equal weight
	describe func() api.Problem
}

type findings map[api.ProblemKind][]finding

func (all findings) add(kind api.ProblemKind, weight float64, id string, describe func() api.Problem) {
	all[kind] = append(all[kind], finding{weight, id, describe})
}

// Attention returns the problems that vis may see.
func (c *Catalog) Attention(vis *Visibility, q *Query, o ExternalState) api.Attention {
	all := findings{}
	all.addMasters(masters(vis, o.Masters))
	all.addComponents(c, vis, o)
	all.addAgents(c, vis)
	all.addOldDisks(c, o)
	all.addQuarantined(c, vis)
	all.addShims(c, vis)
	groups := all.addTasks(c, vis, indexServices(o.Services))
	all.addServices(vis, o.Services, groups)
	all.addCertificates(vis, o.Services)
	all.addVolumes(vis, o.Volumes)
	all.addDefaultSnapshots(vis, o)
	all.addBackups(vis, o)
	all.addAccess(vis, o)
	all.addWaiting(c, vis, o.Services)
	all.addBlockedJobs(vis, o)
	out := api.Attention{Problems: []api.Problem{}, Kinds: map[string]int{}}
	for _, kind := range problemKinds {
		list := all[kind]
		slices.SortFunc(list, func(a, b finding) int { return cmp.Or(cmp.Compare(b.weight, a.weight), cmp.Compare(a.id, b.id)) })
		for _, f := range list[:min(len(list), cmp.Or(q.Limit, defaultPerKind))] {
			p := f.describe()
			p.Kind, p.Count = kind, max(p.Count, 1)
			p.Detail, p.Next = teams.AddFlag(p.Detail, teamOf(p.Target)), teams.AddFlag(p.Next, teamOf(p.Target))
			out.Problems = append(out.Problems, p)
		}
		if len(list) > 0 {
			out.Kinds[string(kind)] = len(list)
		}
		vis.Work += parseWork * len(list)
	}
	c.offerLogs(vis, out.Problems)
	return out
}

// teamOf returns the team for the commands of a problem with some target, or "". A team's role has the team's name.
func teamOf(target api.Ref) string {
	if target.Kind == api.KindRole && teams.CheckName(target.ID) == nil {
		return target.ID
	}
	return target.Team
}

func (all findings) addMasters(list []api.Master) {
	for _, m := range list {
		if m.Problem == "" && m.State != "unreachable" {
			continue
		}
		all.add(api.MasterProblem, 0, m.Address, func() api.Problem {
			p := api.Problem{Title: "Master " + m.Address + " has a problem", Detail: m.Problem, Critical: true, Target: masterRef(m)}
			if m.State == "unreachable" {
				p.Title = "Master " + m.Address + " is unreachable"
			}
			return p
		})
	}
}

// addAccess adds the problems of the teams that vis may see. Those of the whole cluster are for callers that see everything.
func (all findings) addAccess(vis *Visibility, o ExternalState) {
	for _, p := range o.AccessProblems {
		visible := vis.seesServicesOf(p.Target.ID)
		if p.Target.Kind == api.KindMaster {
			p.Target, visible = leaderRef(o.Masters), vis.SeesAll()
		}
		if visible {
			all.add(api.AccessProblem, 0, p.Title, func() api.Problem { return p })
		}
	}
}

// addBackups adds the warnings about the masters' backups and the recovery key, for callers that see everything.
func (all findings) addBackups(vis *Visibility, o ExternalState) {
	if o.Repository == nil || !vis.SeesAll() {
		return
	}
	for _, w := range o.Repository.Warnings {
		all.add(api.BackupProblem, 0, w.Kind, func() api.Problem {
			return api.Problem{Title: strings.ToUpper(w.Message[:1]) + w.Message[1:], Detail: w.Fix, Target: leaderRef(o.Masters)}
		})
	}
}

// leaderRef returns the link to the master that leads.
func leaderRef(masters []api.Master) api.Ref {
	if i := slices.IndexFunc(masters, func(m api.Master) bool { return m.Leads }); i >= 0 {
		return masterRef(masters[i])
	}
	return api.Ref{Kind: api.KindMaster}
}

// failureWindow is how long the failure of a component needs attention.
const failureWindow = 24 * time.Hour

// addComponents adds the suspended schedulers, and the leader's components that have failed. The cause of a failure may quote any
// team's data, so only callers that see everything get these. `mezzo doctor` reports each api.MasterProblem that has a next step.
func (all findings) addComponents(c *Catalog, vis *Visibility, o ExternalState) {
	for _, team := range o.Suspended {
		if !vis.seesServicesOf(team) {
			continue
		}
		all.add(api.MasterProblem, 1, team, func() api.Problem {
			return api.Problem{
				Title: "The scheduler of team " + team + " is suspended", Detail: "Its tasks keep running, but none is replaced.",
				Next: "an admin removes the team from --suspend_teams, and restarts the masters", Critical: true,
				Target: api.Ref{Kind: api.KindRole, ID: team, Name: team},
			}
		})
	}
	for _, f := range o.Failures {
		if f.Count == 0 || c.now.Sub(f.Last) > failureWindow || !vis.SeesAll() {
			continue
		}
		all.add(api.MasterProblem, secondsOf(f.Last), f.Component, func() api.Problem {
			return api.Problem{
				Title: fmt.Sprintf("The leader's component %s has failed (failures: %d)", f.Component, f.Count), Detail: f.Cause,
				Next:     "report this bug with the stack from the leader's log; if one team causes it, see docs/operation/suspend.md",
				Critical: c.now.Sub(f.Last) < loopWindow, Since: shown(f.Last), Target: leaderRef(o.Masters),
			}
		})
	}
}

// addQuarantined adds the masters' quarantined records, for callers that see everything.
func (all findings) addQuarantined(c *Catalog, vis *Visibility) {
	if !vis.SeesAll() {
		return
	}
	for _, a := range c.quarantined {
		target := api.Ref{Kind: api.KindRole, ID: a.Role, Name: a.Role}
		if a.Framework != "" {
			target = api.Ref{Kind: api.KindFramework, ID: string(a.Framework), Name: string(a.Framework)}
		} else if a.Agent != "" {
			target = api.Ref{Kind: api.KindAgent, ID: string(a.Agent), Name: string(a.Agent)}
		}
		all.add(api.MasterProblem, -1, a.What, func() api.Problem {
			return api.Problem{Title: api.SetAside + a.What, Reason: reasons.SetAside, Detail: a.Why, Target: target}
		})
	}
}

var serviceProblems = map[string]string{
	"degraded": "is degraded", "failing": "keeps failing", "failed": "has failed", "rolling_back": "is rolling back", "waiting": "waits",
	"unknown": "does not answer",
}

// addServices leaves out a degraded or failing service if addTasks has reported its crash loop, because that entry leads to the log.
func (all findings) addServices(vis *Visibility, list []Service, groups map[groupKey]group) {
	for i := range list {
		x := &list[i]
		title := serviceProblems[x.State]
		if x.NotListening && (x.Reason == reasons.NotListening || x.Reason == reasons.ListensElsewhere) {
			title = "does not listen on a published port"
		}
		aside := x.Reason == reasons.SetAside
		hasAlert := x.Outage != nil || x.FailedRun != nil || x.FailedRelease != nil || x.Overdue != nil
		if title == "" && !aside && !hasAlert || !vis.seesServicesOf(x.Team) {
			continue
		}
		if covered := all.addAlerts(x); !aside && (covered || title == "") {
			continue
		}
		if aside {
			all.add(api.ServiceProblem, 1, x.Name+"\x00"+x.Team, func() api.Problem {
				return api.Problem{Title: api.SetAside + x.Name + " of team " + x.Team, Reason: reasons.SetAside, Detail: x.Detail, Target: x.Ref}
			})
			continue
		}
		loop := groupKey{api.CrashLoop, teams.Principal(x.Team), x.Team, strings.ToLower(x.Name)}
		if (x.State == "degraded" || x.State == "failing") && groups[loop].repeats >= loopFailures {
			continue
		}
		kind := api.ServiceProblem
		switch x.State {
		case "waiting":
			kind = api.WaitingWork
		case "failing":
			kind, title = api.CrashLoop, fmt.Sprintf("%s (restarts: %d)", title, x.Restarts)
		}
		all.add(kind, 0, x.Name+"\x00"+x.Team, func() api.Problem {
			return api.Problem{Title: x.Name + " " + title, Detail: x.Message, Critical: x.State == "failed" || x.State == "failing", Target: x.Ref}
		})
	}
	vis.Work += len(list)
}

// addCertificates adds the sites whose certificates have failed. Only a failed renewal leaves time to react.
func (all findings) addCertificates(vis *Visibility, list []Service) {
	for i := range list {
		x := &list[i]
		if len(x.Sites) == 0 || !vis.seesServicesOf(x.Team) {
			continue
		}
		for _, site := range x.Sites {
			all.add(api.ServiceProblem, 1, site.Name, func() api.Problem {
				c := site.Certificate
				p := api.Problem{Detail: c.Problem, Next: c.Next, Critical: true, Target: x.Ref}
				switch c.State {
				case sites.Expired:
					p.Title, p.Since = "The certificate of "+site.Name+" has expired", shown(c.Expires)
				case sites.Valid:
					p.Title, p.Critical = "The certificate of "+site.Name+" expires on "+c.Expires.UTC().Format(time.DateOnly), false
				default:
					p.Title = site.Name + " has no certificate"
				}
				return p
			})
		}
	}
}

// addAlerts adds the bad judgements of a service that webhooks report too. It reports whether they cover its state.
func (all findings) addAlerts(x *Service) (covered bool) {
	id := x.Name + "\x00" + x.Team
	if x.FailedRelease != nil {
		f := x.FailedRelease.Failure
		all.add(api.ServiceProblem, secondsOf(f.Time), id+"\x00release", func() api.Problem {
			p := problemOf(x.judgeRelease(), x.Ref, f.Service+": "+f.Cause)
			p.Critical = f.WentBackTo == 0
			return p
		})
	}
	switch {
	case x.Outage != nil:
		all.add(api.ServiceDown, secondsOf(x.Outage.Since), id, func() api.Problem { return problemOf(x.judgeOutage(), x.Ref, "") })
		return true
	case x.Overdue != nil:
		all.add(api.ServiceProblem, secondsOf(x.Overdue.Since), id, func() api.Problem { return problemOf(x.judgeSchedule(), x.Ref, x.Message) })
		return true
	case x.FailedRun != nil && x.judgeRun().Verdict == webhooks.Bad:
		all.add(api.ServiceProblem, secondsOf(x.FailedRun.Time), id, func() api.Problem { return problemOf(x.judgeRun(), x.Ref, x.Message) })
		return x.State == "failed"
	}
	return false
}

func (all findings) addAgents(c *Catalog, vis *Visibility) {
	for _, a := range c.troubledAgents {
		id, since := string(a.src.ID), shown(a.src.Registered)
		if !a.expired.IsZero() {
			all.add(api.SickAgent, secondsOf(a.expired), id, func() api.Problem {
				return api.Problem{
					Title: a.host + " reports " + condition.CertificateExpired, Detail: a.expiry().Message,
					Critical: true, Since: a.expired, Target: a.ref(),
				}
			})
			continue
		}
		switch a.state {
		case api.AgentUnreachable:
			all.add(api.AgentAway, secondsOf(since), id, func() api.Problem {
				return api.Problem{
					Title: a.host + " is unreachable", Detail: "Its tasks may still run, and continue when it returns.",
					Critical: true, Since: since, Target: a.ref(),
				}
			})
		case api.AgentSuspect, api.AgentDisconnected, api.AgentReconnecting:
			if since = (time.Time{}); len(a.journal) > 0 {
				since = a.journal[len(a.journal)-1].Time
			}
			all.add(api.AgentAway, secondsOf(since), id, func() api.Problem {
				p := api.Problem{Title: a.host + " is disconnected", Detail: "It gets no new tasks until it returns.", Since: since, Target: a.ref()}
				if a.src.Suspect {
					p.Detail += " The states of its tasks are unknown."
				}
				if a.state != api.AgentDisconnected {
					p.Title = a.host + " does not answer"
				}
				return p
			})
		case api.AgentSick:
			since = timeOfInfo(a.src.Conditions[0].GetSince())
			all.add(api.SickAgent, secondsOf(since), id, func() api.Problem {
				return api.Problem{
					Title: a.host + " reports " + condition.Types(a.src.Conditions), Detail: condition.Messages(a.conditions(vis)),
					Critical: true, Since: since, Target: a.ref(),
				}
			})
		default:
		}
		if a.isSlow() {
			pressure := max(a.used.cpuPressure, a.used.memPressure, a.used.ioPressure)
			all.add(api.SlowAgent, float64(pressure), id, func() api.Problem { return a.slowness(vis) })
		}
	}
}

// isTroubled reports whether the agent needs attention.
func (a *agent) isTroubled(now time.Time) bool {
	if !a.expired.IsZero() {
		return true
	}
	if a.state == api.AgentUnreachable {
		return now.Sub(a.src.Registered) < awayWindow
	}
	return isBad(a.state) || a.src.Suspect || a.isSlow() || !a.src.DiskReverted().IsZero()
}

// addShims adds one problem for each stuck shim, and one for each agent on which shims have died. A restart of the tasks does not solve it.
func (all findings) addShims(c *Catalog, vis *Visibility) {
	type key struct {
		agent *agent
		fault labels.ShimFault
	}
	shims := map[key]group{}
	for _, t := range c.troubled {
		isSilent := t.shim != "" && t.live && !t.isUnconfirmed()
		if (isSilent || t.shim == labels.DeadShim) && vis.seesAccount(t.account) {
			g := shims[key{t.agent, t.shim}]
			g.count++
			if g.top == nil || t.ended > g.weight {
				g.top, g.weight = t, t.ended
			}
			shims[key{t.agent, t.shim}] = g
		}
	}
	for k, g := range shims {
		kind, effect := api.StuckShim, "Tasks of unknown health: %d."
		if k.fault == labels.DeadShim {
			kind, effect = api.DeadShim, "Tasks that have ended with it: %d."
		}
		all.add(kind, g.weight, k.fault.Name(k.agent.host), func() api.Problem {
			return api.Problem{
				Title: "The " + k.fault.Cause(k.agent.host), Detail: fmt.Sprintf(effect, g.count), Next: k.fault.Next(k.agent.host),
				Critical: kind == api.StuckShim, Since: timeOf(g.weight), Target: g.top.link(vis),
			}
		})
	}
}

// group has the tasks of one name that have the same problem.
type group struct {
	count  int
	top    *task // the one with the largest weight
	weight float64
	// replicas counts the replicas to which the tasks belong, and repeats is the most tasks that one of them has in the group.
	replicas, repeats int
}

type groupKey struct {
	kind                  api.ProblemKind
	principal, role, name string
}

// addTasks adds the problems of tasks that are not solved, and returns their groups. How a one-off job ends, and that it uses all of
// its CPU limit, concerns only its submitter, who finds it in the queue. A blocked launch is no failure, but part of a wait.
func (all findings) addTasks(c *Catalog, vis *Visibility, services serviceIndex) map[groupKey]group {
	groups, ofReplica := map[groupKey]group{}, replicaCounts{}
	for _, t := range c.troubled {
		if t.oneOff && t.isEnded || t.wasBlocked() || !vis.seesAccount(t.account) {
			continue
		}
		solved, well := services.judge(t)
		if solved {
			continue
		}
		join := func(applies bool, kind api.ProblemKind, weight float64) {
			if !applies {
				return
			}
			key := groupKey{kind, t.account.principal, t.account.role, t.name}
			g := groups[key]
			if g.count++; g.top == nil || weight > g.weight {
				g.top, g.weight = t, weight
			}
			ofReplica.add(key, t, &g)
			groups[key] = g
			vis.Work++
		}
		join(t.bad && taskStates[t.state] == api.TaskFailed && c.now.Sub(timeOf(t.ended)) < loopWindow, api.CrashLoop, t.ended)
		join(t.bad && !t.memoryKilled && !well, api.FailedTask, t.ended)
		join(t.memoryKilled, api.MemoryKill, t.ended)
		join(t.live && t.lostProcess(c.now), api.MemoryKill, float64(t.used.oomSeen))
		join(t.isStalled(), api.StalledTask, t.started)
		join(t.unhealthy && !t.isUnconfirmed(), api.UnhealthyTask, t.started)
		join(t.live && !t.oneOff && !t.isUnconfirmed() && t.used.throttled >= throttledShare, api.ThrottledTask, float64(t.used.throttled))
	}
	vis.Work += len(c.troubled) / parseWork
	for key, g := range groups {
		loop := key
		loop.kind = api.CrashLoop
		loops := groups[loop].repeats >= loopFailures
		if key.kind == api.CrashLoop && !loops || key.kind == api.FailedTask && loops {
			continue
		}
		all.add(key.kind, g.weight, string(g.top.framework.key.id)+g.top.id, func() api.Problem { return g.describe(vis, key.kind) })
	}
	return groups
}

func (g group) describe(vis *Visibility, kind api.ProblemKind) api.Problem {
	t := g.top.show()
	p := api.Problem{Detail: t.Message, Since: t.Ended, Count: g.count, Target: g.top.link(vis)}
	switch kind {
	case api.CrashLoop:
		p.Title, p.Critical = fmt.Sprintf("%s has failed %d times in ten minutes", t.Name, g.count), true
	case api.MemoryKill:
		p.Title, p.Critical = t.Name+" was killed for memory", true
		if !g.top.isEnded {
			p.Title, p.Critical = "A process of "+t.Name+" was killed for memory", false
			p.Detail, p.Since = "The task still runs.", timeOf(g.weight)
		}
	case api.StalledTask:
		stall := g.top.stall(vis)
		p.Title, p.Detail, p.Cause = t.Name+" is slowed by a neighbour", stall.Message, stall.Cause
	case api.UnhealthyTask:
		p.Title = t.Name + " fails its health check"
	case api.ThrottledTask:
		p.Title = t.Name + " is throttled"
		p.Detail = fmt.Sprintf("Its limit of %s CPUs stops it in %s of all periods.",
			readable.CPUs(t.CPULimit), readable.Percent(t.Used.Throttled))
	default:
		p.Title = t.Name + " has failed"
		if t.State != api.TaskFailed {
			p.Title = fmt.Sprintf("%s has ended as %s", t.Name, t.State)
		}
		if g.replicas > 1 && g.repeats == 1 {
			p.Title = "Replicas of " + t.Name + " have each ended once"
		}
	}
	return p
}

// addBlockedJobs adds the one-off jobs that agents have not been able to start for minutes. Such a service or project's job has the
// state "waiting".
func (all findings) addBlockedJobs(vis *Visibility, o ExternalState) {
	for _, b := range o.BlockedJobs {
		if !vis.seesServicesOf(b.Team) {
			continue
		}
		all.add(api.WaitingWork, secondsOf(b.Since), b.Team, func() api.Problem {
			return api.Problem{
				Title: b.Title() + " can't start", Detail: readable.Cut(b.Why, maxMessage), Next: "run `mezzo queue " + b.ID + "`",
				Count: b.Count, Since: shown(b.Since), Target: api.Ref{Kind: api.KindRole, ID: b.Team, Name: b.Team},
			}
		})
	}
}

// addWaiting adds the waits that won't end by themselves: one-off jobs that are too large for every agent, and frameworks whose
// requests can't be met. services speak for their frameworks.
func (all findings) addWaiting(c *Catalog, vis *Visibility, services []Service) {
	explainer := newExplainer(c, vis)
	sizes := c.agentSizes(vis)
	for _, f := range c.frameworks {
		d, waits := f.wish()
		if !waits || !vis.seesFramework(f) {
			continue
		}
		id := string(f.key.id)
		if t := f.oversizedJob(vis, sizes); t != nil {
			since := timeOf(t.started)
			all.add(api.WaitingWork, secondsOf(since), id, func() api.Problem {
				return api.Problem{Title: t.shownName() + " waits", Detail: explainer.of(*t.demand).why, Since: since, Target: t.ref()}
			})
		} else if len(f.waiting) == 0 && !slices.ContainsFunc(services, func(x Service) bool { return x.Framework == id }) {
			if r := explainer.of(d); r.certain {
				all.add(api.WaitingWork, 0, id, func() api.Problem {
					return api.Problem{Title: f.name + " waits for " + shortage.AllRounded(d.Want), Detail: r.why, Target: f.ref()}
				})
			}
		}
	}
	vis.Work += len(c.frameworks)
}
