package listeners

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// TestCache checks which changes cause a new scan.
func TestCache(t *testing.T) {
	asleep := Signs{CPU: 5, Counts: "1"}
	for name, row := range map[string]struct {
		first, second Signs
		later         time.Duration
		failure       error
		wantScans     int
	}{
		"it sleeps":                       {first: asleep, second: asleep, later: time.Second, wantScans: 1},
		"it has run":                      {first: asleep, second: Signs{CPU: 6, Counts: "1"}, wantScans: 2},
		"another process opens a socket":  {first: asleep, second: Signs{CPU: 5, Counts: "2"}, wantScans: 2},
		"the caller wants UDP too":        {first: asleep, second: Signs{CPU: 5, Counts: "1", WithUDP: true}, wantScans: 2},
		"its CPU time is unknown":         {first: Signs{Counts: "1"}, second: Signs{Counts: "1"}, wantScans: 2},
		"its sockets can not be counted":  {first: Signs{CPU: 5}, second: Signs{CPU: 5}, wantScans: 2},
		"the first scan is old":           {first: asleep, second: asleep, later: maxReuse, wantScans: 2},
		"the first scan has had an error": {first: asleep, second: asleep, failure: errors.New("gone"), wantScans: 2},
	} {
		var c Cache
		now, scans := time.Now(), 0
		read := func() ([]Socket, error) { scans++; return nil, row.failure }
		for i, signs := range []Signs{row.first, row.second} {
			_, _ = c.Get("c", now.Add(time.Duration(i)*row.later), signs, read, nil) // only the scans matter
		}
		if scans != row.wantScans {
			t.Errorf("%s: got %d scans, want %d", name, scans, row.wantScans)
		}
	}
}

// TestSocketsOfCommands leaves out the socket of a command that runs, and that of a command which ends during the scan.
func TestSocketsOfCommands(t *testing.T) {
	own, ofExec, ofCheck := Socket{Inode: 1}, Socket{Inode: 2}, Socket{Inode: 3}
	open, looks := []Socket{own, ofExec, ofCheck}, 0
	read := func() ([]Socket, error) { return slices.Clone(open), nil }
	ofCommands := func() ([]uint32, error) {
		open, looks = open[:2], looks+1
		return []uint32{ofExec.Inode}, nil
	}
	var c Cache
	for _, sockets := range []int{3, 2, 1} {
		open = open[:sockets]
		if got, err := c.Get("c", time.Now(), Signs{}, read, ofCommands); err != nil || !slices.Equal(got, []Socket{own}) {
			t.Errorf("with %d sockets: got %v, %v; want only %v", sockets, got, err, own)
		}
	}
	if looks != 2 {
		t.Errorf("looked %d times at the commands, want 2: a known socket needs no look", looks)
	}
}
