package qos

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Config says when a Controller acts.
type Config struct {
	Patience  time.Duration // how long a task suffers before the next step
	Calm      time.Duration // how long no task suffers before limits are raised
	CPUWaits  float64       // a task that waits for a CPU for a larger share of the time suffers
	MemStalls float64       // a task that stalls for memory for a larger share of the time suffers
	MinMilli  int64         // least CPU that a throttled task has, in 1/1000
}

// Default returns a Config for one sample per second.
func Default() Config {
	return Config{Patience: 3 * time.Second, Calm: 15 * time.Second, CPUWaits: 0.25, MemStalls: 0.2, MinMilli: 50}
}

// starved is a share of a task's allocated CPUs. A task that uses less counts as not getting its
// allocation.
const starved = 0.9

// Task is a sample of one task. CPUs are in 1/1000, waits are shares of the time.
type Task struct {
	ID         string
	Name       string // the task's name in messages
	Revocable  bool
	GivenMilli int64 // allocated CPUs
	UsedMilli  int64
	CPUWaits   float64 // share of the time spent waiting for a CPU, not counting its own limit
	MemStalls  float64
	MemBytes   uint64
}

// Decision is what must happen to a task on revocable resources.
type Decision struct {
	ID    string
	Evict bool
	// LimitMilli is the task's new CPU limit in 1/1000, unless it is evicted; 0 restores what it
	// asked for.
	LimitMilli int64
	Why        string // the reason, for messages
}

// Controller decides which tasks are throttled or evicted.
//
// Concurrency: none; one owner.
type Controller struct {
	cfg       Config
	limits    map[string]int64 // CPU limits of throttled tasks by ID, in 1/1000
	sinceHurt time.Time        // when a task began to suffer, or the last step after that; zero while none suffers
	sinceCalm time.Time        // when a task last suffered, or limits were last raised
}

// New returns a Controller that has throttled no task.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, limits: make(map[string]int64)}
}

// Throttled returns how many tasks have less than they asked for.
func (c *Controller) Throttled() int { return len(c.limits) }

// Limit returns a task's CPU limit in 1/1000; 0 if it has what it asked for.
func (c *Controller) Limit(id string) int64 { return c.limits[id] }

// Add takes a sample of all tasks and returns what follows, ordered by ID.
func (c *Controller) Add(now time.Time, tasks []Task) []Decision {
	there := make(map[string]bool)
	var revocable []Task
	for _, t := range tasks {
		there[t.ID] = true
		if t.Revocable {
			revocable = append(revocable, t)
		}
	}
	for id := range c.limits {
		if !there[id] {
			delete(c.limits, id)
		}
	}
	slices.SortFunc(revocable, func(a, b Task) int { return cmp.Compare(a.ID, b.ID) })
	why, forMemory := c.suffering(tasks)
	if why == "" {
		c.sinceHurt = time.Time{}
		return c.relax(now, revocable)
	}
	c.sinceCalm = now
	if c.sinceHurt.IsZero() {
		c.sinceHurt = now
	}
	if now.Sub(c.sinceHurt) < c.cfg.Patience || len(revocable) == 0 {
		return nil
	}
	c.sinceHurt = now
	if forMemory {
		return []Decision{{ID: most(revocable, func(t Task) uint64 { return t.MemBytes }).ID, Evict: true, Why: why}}
	}
	if down := c.throttle(revocable, why); len(down) > 0 {
		return down
	}
	return []Decision{{ID: most(revocable, func(t Task) int64 { return t.UsedMilli }).ID, Evict: true, Why: why}}
}

// suffering describes a task that suffers; it returns "" if none does. Tasks that stall for memory
// come first.
func (c *Controller) suffering(tasks []Task) (why string, forMemory bool) {
	for _, t := range tasks {
		switch {
		case t.Revocable:
		case t.MemStalls > c.cfg.MemStalls:
			return fmt.Sprintf("task %s stalls for memory %.0f%% of the time", t.Name, 100*t.MemStalls), true
		case t.CPUWaits > c.cfg.CPUWaits && float64(t.UsedMilli) < starved*float64(t.GivenMilli) && why == "":
			why = fmt.Sprintf("task %s has %.2f of its %.2f CPUs and waits %.0f%% of the time",
				t.Name, float64(t.UsedMilli)/1000, float64(t.GivenMilli)/1000, 100*t.CPUWaits)
		}
	}
	return why, false
}

// throttle halves the limit of every task that has more than MinMilli.
func (c *Controller) throttle(revocable []Task, why string) (all []Decision) {
	for _, t := range revocable {
		had := c.limits[t.ID]
		if had == 0 {
			had = min(t.UsedMilli, t.GivenMilli)
		} else if had <= c.cfg.MinMilli {
			continue
		}
		c.limits[t.ID] = max(c.cfg.MinMilli, had/2)
		all = append(all, Decision{ID: t.ID, LimitMilli: c.limits[t.ID], Why: why})
	}
	return all
}

// relax doubles the limits of throttled tasks, up to what they asked for.
func (c *Controller) relax(now time.Time, revocable []Task) (all []Decision) {
	if now.Sub(c.sinceCalm) < c.cfg.Calm {
		return nil
	}
	c.sinceCalm = now
	for _, t := range revocable {
		limit := c.limits[t.ID]
		if limit == 0 {
			continue
		}
		if limit *= 2; limit >= t.GivenMilli {
			limit = 0
			delete(c.limits, t.ID)
		} else {
			c.limits[t.ID] = limit
		}
		all = append(all, Decision{ID: t.ID, LimitMilli: limit, Why: "nobody suffers"})
	}
	return all
}

// most returns the first task for which the given function returns the highest value.
func most[N cmp.Ordered](tasks []Task, of func(Task) N) Task {
	return slices.MaxFunc(tasks, func(a, b Task) int { return cmp.Compare(of(a), of(b)) })
}
