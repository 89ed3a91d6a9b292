package blobstore

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
)

func TestBudget(t *testing.T) {
	budget := int64(1000)
	s := New(Config{Dir: t.TempDir(), Budget: func(int64) (int64, error) { return budget, nil }})
	blob := func() *strings.Reader { return strings.NewReader(strings.Repeat("x", 100)) }
	move := repository.Name{Kind: repository.Moves, Team: "shop", Volume: "db"}
	err := errors.Join(s.PutDefault(db, "p1", blob()), s.Put(repository.Name{Kind: repository.Masters}, "1", blob()), s.Put(move, "p1", blob()))
	if teams, masters := s.Excess(); err != nil || len(teams) > 0 || masters > 0 {
		t.Fatalf("within the budget: %v, and an excess of %v and %d", err, teams, masters)
	}
	budget = 80 // tasks have taken the disk
	if teams, masters := s.Excess(); masters != 70 || !maps.Equal(teams, map[string]volumes.Excess{db.Team: {Bytes: 64, Urgent: true}}) {
		t.Errorf("the excess is %v, and %d for the masters", teams, masters)
	}
	if err := s.PutDefault(db, "p2", blob()); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a default snapshot beyond the budget: %v", err)
	}
	if err := s.Put(db, "p2", blob()); err != nil {
		t.Errorf("a snapshot that a user wants: %v", err)
	}
}

func TestPacerLeavesTheDiskToServices(t *testing.T) {
	var p pacer
	now := time.Unix(1000, 0)
	p.used(now, 100*time.Millisecond)
	p.used(now, 200*time.Millisecond) // of another upload
	if got := p.rest(now); got != 900*time.Millisecond {
		t.Errorf("the rest after 300 ms of writing is %v", got)
	}
	if p.used(now, time.Hour); p.rest(now) != maxRest || p.rest(now.Add(time.Minute)) != 0 {
		t.Errorf("the rest after a stalled disk is %v", p.rest(now))
	}
}
