// Package health decides whether an agent is sick. It turns readings of the machine into conditions
// (package api/wire/condition). A Reader takes the readings, a Check adds the slow ones, and the rules are pure. The package also keeps the
// ballast, with which an agent survives a full disk.
//
// A condition begins with the first reading that shows its fault, and ends once the readings have been
// good for healTime. To add a condition, add its evidence to Reading and a line to rules.
//
//mezzo:pure file
package health

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/condition"
)

// healTime keeps a fault that comes and goes from causing a stream of offers and rescinds.
const healTime = 5 * time.Second

// Tracker holds the conditions of one agent. The zero value is a healthy agent.
type Tracker struct {
	states [len(rules)]state
}

// state is what a Tracker knows about one rule.
type state struct {
	condition *condition.Condition // nil while the agent does not have it; replaced, never changed
	goodSince time.Time            // the first of the latest good readings; zero after a bad one
}

// Observe updates the conditions from a reading, and reports whether they changed.
func (t *Tracker) Observe(now time.Time, r Reading) (changed bool) {
	before := t.states
	for i, rule := range rules {
		s := &t.states[i]
		s.observe(now, rule.name, rule.fault(r, s.condition != nil))
	}
	return !slices.EqualFunc(before[:], t.states[:], func(a, b state) bool { return a.condition == b.condition })
}

func (s *state) observe(now time.Time, name, fault string) {
	switch {
	case fault == "" && s.goodSince.IsZero():
		s.goodSince = now
	case fault == "":
		if now.Sub(s.goodSince) >= healTime {
			s.condition = nil
		}
	case s.condition == nil:
		since := &v1.TimeInfo{Nanoseconds: proto.Int64(now.UnixNano())}
		*s = state{condition: &condition.Condition{Type: &name, Message: &fault, Since: since}}
	case s.condition.GetMessage() != fault:
		*s = state{condition: &condition.Condition{Type: &name, Message: &fault, Since: s.condition.Since}}
	default:
		s.goodSince = time.Time{}
	}
}

// Conditions returns the current conditions. A condition that has not changed keeps its pointer.
func (t *Tracker) Conditions() (all []*condition.Condition) {
	for _, s := range t.states {
		if s.condition != nil {
			all = append(all, s.condition)
		}
	}
	return all
}

// Refusal returns the error with which launches fail, or nil. An agent that only waits for healTime to
// pass accepts them, and so does one whose health check program fails: it still restarts its services.
func (t *Tracker) Refusal() error {
	return t.first(func(s state) bool { return s.goodSince.IsZero() && s.condition.GetType() != condition.CheckFailing })
}

// Excuse returns why a launch that has failed or stalls is the agent's fault, or nil. With ignoreCheck, the health check program is no
// excuse. That is for a restart that began while the program was failing: it may take long, and still succeed.
func (t *Tracker) Excuse(ignoreCheck bool) error {
	return t.first(func(s state) bool { return !ignoreCheck || s.condition.GetType() != condition.CheckFailing })
}

// Has reports whether the agent has a type of condition.
func (t *Tracker) Has(name string) bool {
	return t.first(func(s state) bool { return s.condition.GetType() == name }) != nil
}

// first returns an error for the first condition that matches, or nil.
func (t *Tracker) first(matches func(state) bool) error {
	for _, s := range t.states {
		if s.condition != nil && matches(s) {
			return errors.New("the agent launches nothing: " + s.condition.GetMessage())
		}
	}
	return nil
}
