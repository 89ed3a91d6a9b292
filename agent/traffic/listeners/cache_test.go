package listeners

import (
	"errors"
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
		read := func() ([]Socket, error) { scans++; return make([]Socket, scans), row.failure }
		_, _ = c.Get("c", now, row.first, read) // the second call shows the result
		if got, _ := c.Get("c", now.Add(row.later), row.second, read); len(got) != row.wantScans {
			t.Errorf("%s: got the result of scan %d, want %d", name, len(got), row.wantScans)
		}
	}
}
