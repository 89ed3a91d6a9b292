package soak

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// step is the plan for one round of the month.
type step struct {
	action action
	faults []timedFault
	random *rand.Rand // for the choices that depend on the cluster's state. It is the step's own, so these don't change later steps
}

// timedFault is a fault that begins some time after the action, and lasts for at least some time.
type timedFault struct {
	fault
	after, lasts time.Duration
}

func (s step) String() string {
	text := s.action.name
	for _, f := range s.faults {
		text += fmt.Sprintf(" + %s after %v for %v", f.name, f.after, f.lasts)
	}
	return text
}

// planner deals actions and faults from two shuffled decks, so each kind comes once before any comes twice.
type planner struct {
	random  *rand.Rand
	actions deck[action]
	faults  deck[fault]
}

type deck[T any] struct {
	all, left []T
	finished  bool // each card has been dealt
}

// deal returns the next card that fits, if one is left in this pass.
func (d *deck[T]) deal(random *rand.Rand, fits func(T) bool) (card T, ok bool) {
	if len(d.left) == 0 {
		d.left = slices.Clone(d.all)
		random.Shuffle(len(d.left), func(i, j int) { d.left[i], d.left[j] = d.left[j], d.left[i] })
	}
	i := slices.IndexFunc(d.left, fits)
	if i < 0 {
		return card, false
	}
	card = d.left[i]
	d.left = slices.Delete(d.left, i, i+1)
	d.finished = d.finished || len(d.left) == 0
	return card, true
}

// newPlanner returns a planner for the actions and faults with some names, or for all if there are none.
func newPlanner(seed uint64, names []string) *planner {
	p := &planner{random: rand.New(rand.NewPCG(seed, 1))}
	skips := func(name string) bool { return len(names) > 0 && !slices.Contains(names, name) }
	p.actions.all = slices.DeleteFunc(slices.Clone(actions), func(a action) bool { return skips(a.name) })
	p.faults.all = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return skips(f.name) })
	if len(p.actions.all) == 0 {
		p.actions.all = []action{nothing}
	}
	return p
}

// finished reports whether each kind has had its turn.
func (p *planner) finished() bool {
	return p.actions.finished && (p.faults.finished || len(p.faults.all) == 0)
}

// next returns the next action, with up to two faults.
func (p *planner) next() step {
	a, _ := p.actions.deal(p.random, func(action) bool { return true })
	count := []int{0, 0, 1, 1, 1, 2, 2}[p.random.IntN(7)]
	if a.name == nothing.name {
		count = max(count, 1)
	}
	return p.with(a, count)
}

// with returns a step for an action, with at most count faults.
func (p *planner) with(a action, count int) step {
	s := step{action: a, random: rand.New(rand.NewPCG(p.random.Uint64(), 0))}
	for range count {
		f, ok := p.faults.deal(p.random, func(f fault) bool { return len(s.faults) == 0 || !f.network || !s.faults[0].network })
		if !ok {
			break
		}
		// The longest outlasts the 75 s after which an agent is unreachable.
		lasts := []time.Duration{3, 8, 15, 15, 30, 30, 90}[p.random.IntN(7)] * time.Second
		s.faults = append(s.faults, timedFault{f, time.Duration(p.random.IntN(8000)) * time.Millisecond, lasts})
	}
	return s
}

// TestPlan checks that a seed decides the steps, and that each month has all kinds.
func TestPlan(t *testing.T) {
	month := func(seed uint64) (text string) {
		for p := newPlanner(seed, nil); !p.finished(); {
			text += " " + p.next().String() + " \n"
		}
		return text
	}
	for seed := range uint64(20) {
		text := month(seed)
		if text != month(seed) || text == month(seed+1) {
			t.Errorf("seed %d does not decide the steps", seed)
		}
		for _, name := range kinds() {
			if !strings.Contains(text, " "+name+" ") {
				t.Errorf("seed %d has no %s:\n%s", seed, name, text)
			}
		}
	}
}

// kinds returns the names of all actions and faults that a planner deals.
func kinds() (names []string) {
	for _, a := range actions {
		names = append(names, a.name)
	}
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}
