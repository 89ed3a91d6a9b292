package upgrade

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/wire/features"
	pb "mezzo/api/wire/registry"
	wire "mezzo/api/wire/replog"
	"mezzo/master/registry"
	"mezzo/master/upgrade/lenders"
	"mezzo/replog"
	"mezzo/replog/state"
)

var (
	lent = registry.Role("web", &pb.Role{Quota: true, ReclaimAfterNanos: 1})
	kept = registry.Role("web", &pb.Role{Quota: true})
)

// TestCheckLog checks that only the latest record of a role counts, and that a backup of this release is never refused.
func TestCheckLog(t *testing.T) {
	put := func(c registry.Change) []byte {
		entries, err := state.Encode([]state.Variable{state.New(c.Name).Mutate(c.Value)})
		if err != nil {
			t.Fatal(err)
		}
		return entries[0]
	}
	removed, err := proto.Marshal(&wire.Changes{Changes: []*wire.Change{{Change: &wire.Change_Delete{Delete: lent.Name}}}})
	if err != nil {
		t.Fatal(err)
	}
	marked := put(registry.Features(features.Registry.Using("mezzo 0.4.0", features.Release04)))
	for name, c := range map[string]struct {
		entries [][]byte
		want    error
	}{
		"lends":   {[][]byte{put(kept), put(lent)}, errs.Unsupported},
		"ended":   {[][]byte{put(lent), put(kept)}, nil},
		"removed": {[][]byte{put(lent), removed}, nil},
		"marked":  {[][]byte{put(lent), marked}, nil},
	} {
		dir := filepath.Join(t.TempDir(), "log")
		if err := errors.Join(lenders.CheckLog(dir), replog.Create(dir, 1, c.entries)); err != nil {
			t.Fatal(err)
		}
		err := lenders.CheckLog(dir)
		if !errors.Is(err, c.want) || err != nil && !strings.Contains(err.Error(), "quota set web --lend=false") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestCheckTerm checks that a master yields only while a role lends, and only to a master of the previous release that answers.
func TestCheckTerm(t *testing.T) {
	master := func(revision int) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(discovery.Cluster{APIRevision: revision})
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	current, previous, dead := master(discovery.APIRevision), master(discovery.OldestRevision), "127.0.0.1:1"
	for _, c := range []struct {
		role   registry.Change
		others []string
		want   error
	}{
		{lent, []string{dead, previous}, errs.Unsupported},
		{lent, []string{current, dead}, nil},
		{kept, []string{previous, previous}, nil},
	} {
		g := Gate{Masters: func() []string { return append([]string{current}, c.others...) }}
		lends, err := g.CheckTerm(t.Context(), func(yield func(registry.Change, error) bool) { yield(c.role, nil) })
		if !errors.Is(err, c.want) || lends != slices.Equal(c.role.Value, lent.Value) {
			t.Errorf("%+v: got %t, %v", c, lends, err)
		}
	}
}
