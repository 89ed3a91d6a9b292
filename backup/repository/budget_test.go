package repository

import (
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"mezzo/agent/volume/blobstore"
	api "mezzo/api/mezzo/repository"
	"mezzo/api/mezzo/volumes"
)

type withAgent struct {
	Masters
	agent Agent
}

func (m withAgent) Agents() ([]Agent, error) { return []Agent{m.agent}, nil }

func TestLastReachableBackupStays(t *testing.T) {
	a, b := Agent{Store: volumes.Store{Agent: "a", Host: "a"}}, Agent{Store: volumes.Store{Agent: "b", Host: "b"}}
	all := &settings{Backups: []backup{
		{Name: "1", Store: a.Store, Bytes: 10}, {Name: "2", Store: a.Store, Bytes: 10}, {Name: "3", Store: b.Store, Bytes: 10},
	}}
	if got := all.expendable(a, []Agent{a, b}); !slices.Equal(got, all.Backups[:2]) {
		t.Errorf("while b is connected, %v may go; want the first two", got)
	}
	if got := all.expendable(a, []Agent{a}); !slices.Equal(got, all.Backups[:1]) {
		t.Errorf("while b is away, %v may go; want only the first", got)
	}
}

func TestOldestBackupsGiveWay(t *testing.T) {
	var budget atomic.Int64
	blobs := blobstore.New(blobstore.Config{Dir: t.TempDir(), Budget: func(int64) (int64, error) { return budget.Load(), nil }})
	server := httptest.NewServer(blobstore.NewServer(blobs, func(http.ResponseWriter, *http.Request, api.Name) blobstore.Permit {
		return func() error { return nil }
	}))
	defer server.Close()
	addr := server.Listener.Addr().(*net.TCPAddr)
	a := Agent{Store: volumes.Store{Agent: "a", Host: addr.IP.String(), Port: int32(addr.Port)}, Endpoint: volumes.Endpoint{Addr: addr.String()}}
	s := newBackupSite(t)
	s.deps.Masters = withAgent{s.deps.Masters, a}
	names := []string{"1.backup", "2.backup", "3.backup", "4.backup"}
	must(s.update(t.Context(), func(all *settings) error {
		all.Backups = nil
		for _, name := range names {
			must(0, blobs.Put(api.Name{Kind: api.Masters}, name, strings.NewReader("0123456789")))
			all.Backups = append(all.Backups, backup{Name: name, Store: a.Store, Bytes: 10})
		}
		return nil
	}))
	for _, step := range []struct{ budget, stay int }{{100, 4}, {40, 3}, {0, 1}} {
		budget.Store(int64(step.budget))
		s.shed(t.Context(), must(s.read()))
		var stored, recorded []string
		for _, b := range must(blobs.List(api.Name{Kind: api.Masters}, "")) {
			stored = append(stored, b.ID)
		}
		for _, b := range must(s.read()).Backups {
			recorded = append(recorded, b.Name)
		}
		if want := names[len(names)-step.stay:]; !slices.Equal(stored, want) || !slices.Equal(recorded, want) {
			t.Errorf("with a budget of %d, the agent has %v, and the records have %v; want %v", step.budget, stored, recorded, want)
		}
	}
}
