package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"mezzo/allocator/gang"
	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/testenv"
	"mezzo/master/vacancy"
)

// These tests check the promises of docs/design/allocation.md#four-promises, with the programs of gangyard_test.go.

// randomAgents returns the CPUs of each agent, and their sum.
func randomAgents(t *rapid.T) (cpus []int, total int) {
	cpus = rapid.SliceOfN(rapid.IntRange(2, 5), 1, 3).Draw(t, "cpus")
	for _, n := range cpus {
		total += n
	}
	return cpus, total
}

func seconds(t *rapid.T, least, most int) time.Duration {
	return time.Duration(rapid.IntRange(least, most).Draw(t, "seconds")) * time.Second
}

// verdict is the naive model. It puts one rank after the other on the first agent with room, as if only the endless tasks ran.
func (y *yard) verdict(c *crew, limit int) scheduler.Event_Gangs_Status_State {
	placed := 0
	for agent, cpus := range y.cpus {
		room := cpus - y.sum(func(o *chore) bool { return o.agent == agent && o.endless })
		for n := 0; room >= c.size && n < cmp.Or(c.perAgent, c.count); n++ {
			room -= c.size
			placed++
		}
	}
	switch {
	case placed < c.count:
		return scheduler.Event_Gangs_Status_TOO_LARGE
	case c.count*c.size > limit:
		return scheduler.Event_Gangs_Status_FORBIDDEN
	}
	return scheduler.Event_Gangs_Status_UNKNOWN
}

// TestGangsAgainstModel runs random gangs beside services and streams of small tasks. Ranks wait for each other, so a
// deadlock shows as a gang that never finishes.
func TestGangsAgainstModel(t *testing.T) {
	testenv.Costly(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		cpus, total := randomAgents(t)
		y := newYard(t, cpus...)
		services := y.join(&tenant{name: "services", wants: rapid.IntRange(0, total/2).Draw(t, "services")})
		y.until(time.Minute, func() bool { return services.launched == services.wants })
		y.join(&tenant{name: "stream", small: seconds(t, 5, 20), wants: rapid.SampledFrom([]int{total, 0}).Draw(t, "stream")})
		y.second()
		limits, verdicts := map[*tenant]int{}, map[*crew]scheduler.Event_Gangs_Status_State{}
		for i := range rapid.IntRange(1, 3).Draw(t, "tenants") {
			user := &tenant{name: fmt.Sprint("user", i), small: 10 * time.Second, wants: rapid.SampledFrom([]int{0, 0, 0, 1}).Draw(t, "own")}
			limits[user] = rapid.IntRange(1, 2*total).Draw(t, "limit")
			y.command("quota", fmt.Sprintf("%s limit=cpus:%d", user.name, limits[user]))
			y.join(user)
			for range rapid.IntRange(1, 2).Draw(t, "gangs") {
				c := &crew{
					count: rapid.IntRange(1, total).Draw(t, "count"), size: rapid.IntRange(1, 2).Draw(t, "size"),
					perAgent: rapid.IntRange(0, 3).Draw(t, "per agent"), runs: seconds(t, 1, 10),
				}
				verdicts[c] = y.verdict(c, limits[user])
				y.request(user, c)
			}
		}
		waits := func(c *crew) bool { return verdicts[c] == 0 && !c.finished }
		y.second()
		// A gang waits at most 5 minutes for frameworks with smaller shares, and then for tasks and cooldowns.
		finished := y.until(time.Duration(len(verdicts))*7*time.Minute, func() bool {
			holders, done := 0, true
			for user, limit := range limits {
				held := y.gathered(user)
				holders += min(held, 1)
				done = done && !slices.ContainsFunc(user.crews, waits)
				if held > 0 && !slices.ContainsFunc(user.crews, waits) || held+y.sum(func(c *chore) bool { return c.tenant == user }) > limit {
					t.Fatalf("%s holds %d CPUs, with the limit %d", user.name, held, limit)
				}
			}
			if holders > 1 {
				t.Fatalf("%d roles gather at once", holders)
			}
			return done
		})
		for c, want := range verdicts {
			if !finished && waits(c) || want != 0 && (c.offered || c.state != want) {
				t.Fatalf("gang %+v, but the model says %v", c, want)
			}
		}
	})
}

// TestBackfillDelaysAGangByABoundedTime has a gang that needs the whole cluster, and waits for one task.
func TestBackfillDelaysAGangByABoundedTime(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		option      string
		runs, delay time.Duration
	}{
		{"time=40s", 40 * time.Second, 40 * time.Second},
		{"time=40s", time.Hour, 40 * time.Second}, // its agent fails to end it
		{"time=5m", gang.MaxBackfill, gang.MaxBackfill},
		{"label=" + labels.Preemptible + "=true", time.Hour, 0},
	} {
		for _, blocked := range []time.Duration{50 * time.Second, 290 * time.Second} {
			y := newYard(t, 4, 4)
			blocker := y.join(&tenant{name: "blocker", small: time.Hour, wants: 1})
			y.second()
			blocker.wants, y.chores[0].ends = 0, y.now.Add(blocked)
			free, c := y.chores[0].ends, &crew{count: 8, size: 1}
			y.request(y.join(&tenant{name: "user"}), c)
			y.until(3*time.Second, func() bool { return false })
			if blocked < gang.Patience { // Otherwise the gang yields to it.
				y.join(&tenant{name: "stream", small: time.Hour, wants: 8})
			}
			y.join(&tenant{name: "filler", gap: row.runs, backfillOption: row.option})
			if !y.until(20*time.Second, func() bool { return y.sum(func(c *chore) bool { return c.isBackfill }) == 7 }) {
				t.Errorf("%+v: the gaps are not filled", row)
			}
			if !y.until(time.Hour, func() bool { return c.offered }) || c.started.Sub(free) > row.delay+3*time.Second {
				t.Errorf("%+v: the gang started %v after its last obstacle had ended", row, c.started.Sub(free))
			}
		}
	}
}

// TestBackfillOutlivesItsTurn has a pause between two gangs, in which no gang gathers.
func TestBackfillOutlivesItsTurn(t *testing.T) {
	t.Parallel()
	y := newYard(t, 4)
	blocker := y.join(&tenant{name: "blocker", small: time.Hour, wants: 1})
	y.second()
	blocker.wants = 0
	user, first, second := y.join(&tenant{name: "user"}), &crew{count: 4, size: 1}, &crew{count: 4, size: 1}
	y.request(user, first)
	y.until(3*time.Second, func() bool { return false })
	y.join(&tenant{name: "filler", gap: 10 * time.Hour, backfillOption: "label=" + labels.Preemptible + "=true"})
	if !y.until(20*time.Second, func() bool { return y.sum(func(c *chore) bool { return c.isBackfill }) == 3 }) {
		t.Fatal("the gaps are not filled")
	}
	first.offered = true // so the next request withdraws it
	y.request(user)
	y.end(y.chores[0])
	y.until(3*time.Second, func() bool { return false })
	y.request(user, second)
	if !y.until(time.Minute, func() bool { return second.offered }) {
		t.Errorf("the second gang waits for preemptible tasks: %+v", second)
	}
}

// TestGangOutlastsLongTasks has tasks that run for much longer than a first turn.
func TestGangOutlastsLongTasks(t *testing.T) {
	t.Parallel()
	y := newYard(t, 3, 3)
	y.join(&tenant{name: "stream", small: 25 * time.Minute, wants: 6})
	y.second()
	c := &crew{count: 6, size: 1}
	y.request(y.join(&tenant{name: "user"}), c)
	if !y.until(3*time.Hour, func() bool { return c.offered }) {
		t.Errorf("the gang starves: %+v", c)
	}
}

// TestGangsKeepFairShares has a tenant that always has small gangs. Each would take the next free CPU.
func TestGangsKeepFairShares(t *testing.T) {
	t.Parallel()
	y := newYard(t, 4, 4)
	stream, greedy := y.join(&tenant{name: "stream", small: 20 * time.Second, wants: 8}), y.join(&tenant{name: "greedy"})
	y.second()
	for range 30 {
		y.request(greedy, &crew{count: 1, size: 1, runs: time.Hour})
	}
	y.until(4*time.Minute, func() bool { return false })
	if got := y.sum(func(c *chore) bool { return c.tenant == stream }); got < 3 || got > 4 {
		t.Errorf("the other tenant has %d of 8 CPUs, want about half", got)
	}
}

// TestHostileGangsWasteAQuarter has a tenant that keeps requesting gangs, and does no work with them.
func TestHostileGangsWasteAQuarter(t *testing.T) {
	testenv.Costly(t)
	t.Parallel()
	for _, row := range []struct {
		name            string
		blocked, spurns bool
		renews          time.Duration
	}{
		{name: "it waits for its own task", blocked: true},
		{name: "it changes the ID before the turn expires", blocked: true, renews: 4 * time.Minute},
		{name: "it leaves the offers unanswered", spurns: true},
		{name: "its ranks exit at once"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			y := newYard(t, 4, 4)
			hostile := y.join(&tenant{name: "hostile", small: 100 * time.Hour, spurns: row.spurns})
			if row.blocked {
				hostile.wants = 1
			}
			y.second()
			stream, honest := y.join(&tenant{name: "stream", small: 30 * time.Second, wants: 8}), y.join(&tenant{name: "honest"})
			const duration = time.Hour
			start, requested, used, other := y.now, y.now, 0, &crew{count: 4, size: 1}
			y.request(hostile, &crew{count: 8, size: 1})
			y.until(duration, func() bool {
				if c := hostile.crews[len(hostile.crews)-1]; c.offered || row.renews > 0 && y.now.Sub(requested) > row.renews {
					c.offered, requested = true, y.now
					y.request(hostile, &crew{count: 8, size: 1})
				}
				if y.now.Sub(start) == time.Minute {
					y.request(honest, other)
				}
				used += y.sum(func(c *chore) bool { return c.tenant == stream || c.tenant == hostile && c.crew == nil })
				return false
			})
			// The run may end in a turn, before the rest that pays for it.
			if share := float64(used) / 8 / duration.Seconds(); share < 0.65 {
				t.Errorf("tasks used %.0f %% of the cluster, want about 75 %%", 100*share)
			}
			if wait := other.started.Sub(start); !other.finished || wait > 7*time.Minute {
				t.Errorf("an honest gang waited for %v: %+v", wait, other)
			}
		})
	}
}

// gangs is an action of TestRandomHistories, which has failures of all kinds. It requests gangs, and lets a cycle run.
func (sim *simulation) gangs(t *rapid.T) {
	s, request := sim.stream(t), &scheduler.Call_Request{}
	for _, id := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"g", "h", "i"}), 0, 2, rapid.ID).Draw(t, "gangs") {
		role, count := rapid.SampledFrom([]string{"*", "*", "r"}).Draw(t, "role"), fmt.Sprint(rapid.IntRange(1, 6).Draw(t, "count"))
		g := sim.world.gang([]string{id, role, count, "cpus:1;mem:32"})
		if rarely(t, "odd gang") {
			g.Count, g.MaxPerAgent = new(rapid.Uint32Range(0, 10_000).Draw(t, "ranks")), new(rapid.Uint32().Draw(t, "per agent"))
			for _, r := range g.Resources {
				r.Name = new(rapid.SampledFrom([]string{"cpus", "mem", "disk", "ports", "gpus"}).Draw(t, "resource"))
				r.Scalar.Value = new(rapid.SampledFrom([]float64{0, 0.001, 1, 999e9}).Draw(t, "amount"))
			}
		}
		request.Gangs = append(request.Gangs, g)
	}
	sim.stepCall(s, &scheduler.Call{Type: scheduler.Call_REQUEST.Enum(), FrameworkId: sim.framework(s), Request: request})
	sim.pass(t)
	if rarely(t, "leave the role") {
		role := rapid.SampledFrom([]string{"*", "r"}).Draw(t, "role")
		info := &v1.FrameworkInfo{Id: sim.framework(s), User: new("u"), Name: new("n"), Role: &role}
		update := &scheduler.Call_UpdateFramework{FrameworkInfo: info}
		sim.stepCall(s, &scheduler.Call{Type: scheduler.Call_UPDATE_FRAMEWORK.Enum(), FrameworkId: info.Id, UpdateFramework: update})
	}
}

// TestOrderOfGangs has three tenants whose gangs wait for a full cluster.
func TestOrderOfGangs(t *testing.T) {
	t.Parallel()
	y := newYard(t, 8)
	rich := y.join(&tenant{name: "rich", wants: 2})
	y.second()
	y.join(&tenant{name: "stream", small: 20 * time.Second, wants: 6})
	y.second()
	poor := []*tenant{y.join(&tenant{name: "poor1"}), y.join(&tenant{name: "poor2"})}
	late := &crew{count: 6, size: 1}
	y.request(rich, late)
	for _, user := range poor {
		for range 100 {
			y.request(user, &crew{count: 6, size: 1, runs: time.Minute})
		}
	}
	start := y.now
	if !y.until(10*time.Minute, func() bool { return late.offered }) || y.now.Sub(start) < 5*time.Minute {
		t.Errorf("the gang with the larger share: %+v after %v, want an offer after 5 minutes and one more gang", late, y.now.Sub(start))
	}
	for _, user := range poor {
		if !user.crews[0].offered || user.crews[99].offered {
			t.Errorf("%s: the first gang is %+v, and the last %+v", user.name, user.crews[0], user.crews[99])
		}
	}
}

// TestSmallestShareGathersFirst has two tenants that want offers only for their gangs. The larger one asks first.
func TestSmallestShareGathersFirst(t *testing.T) {
	t.Parallel()
	y := newYard(t, 8)
	rich := y.join(&tenant{name: "rich", wants: 2})
	y.second()
	y.join(&tenant{name: "stream", small: 20 * time.Second, wants: 6})
	y.second()
	poor := y.join(&tenant{name: "poor"})
	for _, user := range []*tenant{rich, poor} {
		y.send(user, scheduler.Call_SUPPRESS, &scheduler.Call{})
		y.request(user, &crew{count: 6, size: 1, runs: time.Hour})
	}
	if !y.until(time.Minute, func() bool { return poor.crews[0].offered }) {
		t.Errorf("the gang with the smaller share waits, and the other is %+v", rich.crews[0])
	}
}

// TestStuckGangLetsOthersGo has a gang that waits for a task without an end. It holds nothing, so its account never cools down.
func TestStuckGangLetsOthersGo(t *testing.T) {
	t.Parallel()
	y := newYard(t, 2, 2)
	stuck := y.join(&tenant{name: "stuck", small: 1000 * time.Hour, wants: 2})
	y.second()
	y.join(&tenant{name: "stream", small: 10 * time.Second, wants: 2})
	y.request(stuck, &crew{count: 1, size: 2, only: y.chores[0].agent})
	y.until(21*time.Minute, func() bool { return false }) // a turn of 5 minutes, 5 behind the others, and a turn of 10
	c := &crew{count: 2, size: 1}
	y.request(y.join(&tenant{name: "user"}), c)
	if !y.until(time.Minute, func() bool { return c.offered }) {
		t.Errorf("the other gang waits: %+v", c)
	}
}

// stuck returns a yard of 8 CPUs. A task that never ends has one, and a gang that needs all holds the others.
func stuck(t *testing.T) (*yard, *crew) {
	y := newYard(t, 4, 4)
	blocker := y.join(&tenant{name: "blocker", small: 1000 * time.Hour, wants: 1})
	y.second()
	user, c := y.join(&tenant{name: "user"}), &crew{count: 8, size: 1}
	y.request(user, c)
	y.until(3*time.Second, func() bool { return false })
	blocker.wants = 0
	return y, c
}

// TestStalledGangYieldsByShare has one tenant below its fair share, and one above it. Later the gang must hold nothing, however long it
// has waited, and it must start when the task has ended.
func TestStalledGangYieldsByShare(t *testing.T) {
	t.Parallel()
	y := newYard(t, 4, 4)
	rich := y.join(&tenant{name: "rich", small: 1000 * time.Hour, wants: 5})
	y.second()
	user, c := y.join(&tenant{name: "user"}), &crew{count: 8, size: 1}
	y.request(user, c)
	y.until(3*time.Second, func() bool { return false })
	rich.wants = 6
	poor := y.join(&tenant{name: "poor", small: 1000 * time.Hour, wants: 1})
	if y.until(gang.Patience-10*time.Second, func() bool { return poor.launched > 0 }) {
		t.Error("the gang yields at once")
	}
	if !y.until(15*time.Second, func() bool { return poor.launched > 0 }) {
		t.Error("the gang does not yield to the tenant that has nothing")
	}
	if y.until(3*time.Minute, func() bool { return rich.launched > 5 }) {
		t.Error("the gang yields to the tenant that has more than its share")
	}
	if !y.until(20*time.Minute, func() bool { return rich.launched > 5 }) {
		t.Error("the turn does not end")
	}
	if y.until(2*time.Hour, func() bool { return y.gathered(user) > 0 }) {
		t.Error("the gang holds again, although the same tasks are in its way")
	}
	rich.wants, poor.wants = 0, 0
	for _, task := range slices.Clone(y.chores) {
		y.end(task)
	}
	if !y.until(5*time.Second, func() bool { return c.offered }) {
		t.Errorf("the gang does not start: %+v", c)
	}
}

// TestUnansweredGapOffers has tenants that never answer gap offers. They may delay a service and the gang, but only by seconds.
func TestUnansweredGapOffers(t *testing.T) {
	t.Parallel()
	y, c := stuck(t)
	for _, name := range []string{"mute1", "mute2"} {
		y.join(&tenant{name: name, spurns: true})
	}
	y.second()
	service := y.join(&tenant{name: "service", serves: 1})
	if !y.until(2*gang.AnswerTime+3*time.Second, func() bool { return service.launched == 1 }) {
		t.Fatal("the service gets no gap offer")
	}
	service.serves = 0
	for _, task := range slices.Clone(y.chores) {
		y.end(task)
	}
	if !y.until(vacancy.Margin+2*gang.AnswerTime, func() bool { return c.offered }) {
		t.Errorf("the gang does not start: %+v", c)
	}
}

// TestServicePassesAnEarmark has a full agent that is earmarked for a tenant that declines all. A task there ends.
func TestServicePassesAnEarmark(t *testing.T) {
	t.Parallel()
	y := newYard(t, 4)
	service := y.join(&tenant{name: "service", wants: 1})
	y.second()
	stream := y.join(&tenant{name: "stream", small: time.Hour, wants: 2})
	y.second()
	y.join(&tenant{name: "large"})
	y.until(3*time.Second, func() bool { return false })
	stream.wants = 3
	y.until(10*time.Second, func() bool { return stream.launched == 3 })
	service.serves = 1
	y.end(y.chores[0])
	if !y.until(4*time.Second, func() bool { return service.launched == 2 }) {
		t.Error("the service has not got its room back")
	}
}

// TestRenewedBlockerEndsTheTurn replaces the task in a gang's way after each stall, so that the gang always tries again. Its turn must
// end all the same, and be paid for.
func TestRenewedBlockerEndsTheTurn(t *testing.T) {
	t.Parallel()
	y, _ := stuck(t)
	blocker, user := y.tenants[0], y.tenants[1]
	blocker.wants = 2
	y.pass(time.Second / 2) // At whole seconds, a gap offer has the held room.
	const period = 30 * time.Minute
	var idle time.Duration
	for end := y.now.Add(period); y.now.Before(end); y.second() {
		if len(y.chores) == 2 { // Its first launch is as old as the stall, so it launches twice.
			y.end(y.chores[1-blocker.launched%2])
			blocker.wants = 2 - blocker.launched%2
		} else if y.now.Second()%30 == 0 {
			blocker.wants = 2
		}
		idle += time.Second * time.Duration(y.gathered(user)) / 8
	}
	if idle > period/2 {
		t.Errorf("the gang has kept the whole cluster idle for %v of %v", idle, period)
	}
}

// TestServiceAmongManyTakersOfGaps has a service that needs held room, while many others want gap offers too. With 40 agents, the
// allocator makes gap offers only once a second.
func TestServiceAmongManyTakersOfGaps(t *testing.T) {
	t.Parallel()
	for _, mute := range []bool{false, true} {
		y := newYard(t, slices.Repeat([]int{1}, 40)...)
		blocker := y.join(&tenant{name: "blocker", small: 1000 * time.Hour, wants: 1})
		y.second()
		y.request(y.join(&tenant{name: "user"}), &crew{count: 40, size: 1})
		y.second()
		blocker.wants = 0
		for i := range 20 {
			name := fmt.Sprint("other", i)
			if !mute {
				y.join(&tenant{name: name})
				continue
			}
			y.command(fmt.Sprintf("subscribe %s role=mute principal=mute caps=(GAP_OFFERS)", name))
			y.tenants = append(y.tenants, &tenant{name: name, spurns: true})
		}
		y.until(25*time.Second, func() bool { return false })
		service, limit := y.join(&tenant{name: "service", serves: 1}), 2*time.Second
		if mute {
			limit += gang.AnswerTime
		}
		if !y.until(limit, func() bool { return service.launched == 1 }) {
			t.Errorf("one mute account: %t: the service has got no gap offer within %v", mute, limit)
		}
	}
}

// TestUnansweredGapOffersCountAsIdle has an account that keeps all held room in gap offers. The turn must end as usual, for a tenant
// above its fair share.
func TestUnansweredGapOffersCountAsIdle(t *testing.T) {
	t.Parallel()
	y := newYard(t, 4, 4)
	rich := y.join(&tenant{name: "rich", small: 1000 * time.Hour, wants: 4})
	y.second()
	y.request(y.join(&tenant{name: "user"}), &crew{count: 8, size: 1})
	y.until(3*time.Second, func() bool { return false })
	rich.wants = 5
	for i := range 8 {
		name := fmt.Sprint("mute", i)
		y.command(fmt.Sprintf("subscribe %s role=rich principal=mute caps=(GAP_OFFERS)", name))
		y.tenants = append(y.tenants, &tenant{name: name, spurns: true})
	}
	if !y.until(10*time.Minute, func() bool { return rich.launched == 5 }) {
		t.Error("the turn does not end")
	}
}
