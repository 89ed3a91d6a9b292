package history

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/wire/link"
	pb "mezzo/api/wire/registry"
	"mezzo/master/registry"
)

// fakeLog saves each commit at once, unless it has a failure.
type fakeLog struct {
	values              map[string][]byte
	inherited, position uint64
	failure             error
}

func (l *fakeLog) Value(name string) []byte               { return l.values[name] }
func (l *fakeLog) Positions() (inherited, current uint64) { return l.inherited, l.position }

func (l *fakeLog) Load() iter.Seq2[registry.Change, error] {
	return func(yield func(registry.Change, error) bool) {
		for name, value := range l.values {
			if strings.HasPrefix(name, registry.Prefix) && !yield(registry.Change{Name: name, Value: value}, nil) {
				return
			}
		}
	}
}

func (l *fakeLog) Commit(_ context.Context, changes []registry.Change, done func(error)) {
	if l.failure == nil {
		l.position++
		for _, c := range changes {
			l.values[c.Name] = c.Value
		}
	}
	done(l.failure)
}

func (l *fakeLog) elect(t *testing.T) *Term {
	l.inherited = l.position
	return Begin(t.Context(), l, key, slog.New(slog.DiscardHandler))
}

// attach returns the messages that an agent with a mark gets with its Welcome.
func attach(term *Term, mark *link.Mark) ([]*link.FromMaster, error) {
	s := term.NewStream()
	if err := s.Check(&link.Hello{Agent: &v1.AgentInfo{Hostname: new("h2")}, Mark: mark}); err != nil {
		return nil, err
	}
	return s.AddTo([]*link.FromMaster{{Message: &link.FromMaster_Welcome{Welcome: &link.Welcome{}}}}), nil
}

func TestPause(t *testing.T) {
	drained := registry.Agent("a", &pb.Agent{State: pb.Agent_ADMITTED, DrainSince: 1, Drain: &v1.DrainInfo{}})
	log := &fakeLog{values: map[string][]byte{drained.Name: drained.Value}}
	log.elect(t)
	restored := &fakeLog{values: maps.Clone(log.values), position: log.position}
	var marks []*link.Mark // of two terms that will be lost
	for range 2 {
		sent, err := attach(log.elect(t), &link.Mark{})
		if err != nil || len(sent) != 2 || sent[0].GetWelcome() == nil {
			t.Fatalf("a new agent gets %v, %v", sent, err)
		}
		marks = append(marks, sent[1].GetMark())
	}

	for range 5 {
		restored.elect(t)
	}
	term := restored.elect(t)
	if _, err := attach(term, marks[0]); !errors.Is(err, errs.Unavailable) || term.Run(t.Context()) == nil {
		t.Fatalf("the restored leader answers a lost mark with %v", err)
	}
	term.End(t.Context())
	agent, _ := registry.Decode(registry.Change{Name: drained.Name, Value: restored.values[drained.Name]})
	if pause := string(restored.values[registry.RestoreName]); !strings.Contains(pause, `"witness":"h2"`) || agent.(*pb.Agent).GetDrain() != nil {
		t.Errorf("the pause is %q, and the drained agent is %v", pause, agent)
	}
	for _, mark := range marks {
		if _, err := attach(restored.elect(t), mark); err != nil {
			t.Errorf("the overruled mark %v causes %v", mark, err)
		}
	}
}

func TestWhoGetsMarks(t *testing.T) {
	log := &fakeLog{values: map[string][]byte{}}
	if sent, _ := attach(log.elect(t), nil); len(sent) != 1 {
		t.Errorf("an agent that keeps no marks gets %v", sent)
	}
	log.failure = errs.Unavailable
	if sent, _ := attach(log.elect(t), &link.Mark{}); len(sent) != 1 {
		t.Errorf("a leader whose term is not in the log sends %v", sent)
	}
}
