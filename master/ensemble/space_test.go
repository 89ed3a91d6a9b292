package ensemble_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"mezzo/api/errs"
	"mezzo/api/limits/ledger"
	"mezzo/api/wire/preface"
	api "mezzo/api/wire/replog"
	"mezzo/internal/testenv"
	"mezzo/master/ensemble"
	vars "mezzo/replog/state"
	"mezzo/replog/state/remote"
)

// tenants is one master with two tokens. The prefix of the victim lies within that of the hog.
type tenants struct {
	ctx         context.Context
	addr        string
	hog, victim *remote.Client
}

func startTenants(t *testing.T, limits ledger.Settings) (s tenants) {
	s.addr = testenv.FreeAddr()
	a, err := ensemble.ReadAccess(writeAccessFile(t, "a/ "+tokenHash("hog"), "a/v/ "+tokenHash("victim")))
	if err != nil {
		t.Fatal(err)
	}
	startMasters(t, []string{s.addr}, a, limits)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	s.ctx = ctx
	for token, client := range map[string]**remote.Client{"hog": &s.hog, "victim": &s.victim} {
		if *client, err = remote.New(remote.Config{Masters: []string{s.addr}, Token: token}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { (*client).Close() })
	}
	return s
}

// fill lets the hog store variables of 64 KiB until a limit refuses one. It returns the stored ones.
func (s tenants) fill(t *testing.T, limit ledger.Kind) (stored []vars.Variable) {
	t.Helper()
	for i := range 64 {
		v, _, err := s.hog.Store(s.ctx, vars.New(fmt.Sprint("a/", i)).Mutate(make([]byte, 64<<10)))
		if errors.Is(err, errs.Exhausted) && strings.Contains(err.Error(), string(limit)+"@state:a/") {
			return stored
		} else if err != nil {
			t.Fatal(err)
		}
		stored = append(stored, v)
	}
	t.Fatalf("%s has not stopped the hog", limit)
	return nil
}

func (s tenants) checkVictim(t *testing.T) {
	t.Helper()
	if _, ok, err := s.victim.Store(s.ctx, vars.New("a/v/x").Mutate(make([]byte, 64<<10))); !ok {
		t.Errorf("the victim can't store a variable: %v", err)
	}
}

func TestSpaceOfOneToken(t *testing.T) {
	s := startTenants(t, ledger.Settings{"variable_space": 1 << 20})
	stored := s.fill(t, ledger.VariableSpace)
	s.checkVictim(t)
	for prefix, want := range map[string]int{"a/": len(stored) + 1, "a/v": 1, "a/v/x": 1, "a/9": 1} {
		if names, err := s.hog.Names(s.ctx, prefix); len(names) != want {
			t.Errorf("names below %s: %q, %v; want %d", prefix, names, err, want)
		}
	}
	if _, ok, err := s.hog.Store(s.ctx, stored[0]); !ok {
		t.Errorf("a full account can't replace a variable: %v", err)
	}
	if ok, err := s.hog.Expunge(s.ctx, stored[1]); !ok {
		t.Errorf("a full account can't expunge a variable: %v", err)
	}
	if _, ok, err := s.hog.Store(s.ctx, vars.New("a/new").Mutate(stored[1].Value())); !ok {
		t.Errorf("expunging has made no room: %v", err)
	}
}

func TestWritesOfOneToken(t *testing.T) {
	s := startTenants(t, ledger.Settings{"log_writes": 1 << 10})
	s.fill(t, ledger.LogWrites)
	s.checkVictim(t)
}

// TestCostOfStateCalls checks that neither a call nor its answer takes far more memory than a call may have.
func TestCostOfStateCalls(t *testing.T) {
	testenv.Costly(t)
	s := startTenants(t, nil)
	var stale vars.Txn
	for _, name := range []string{"a/1", "a/2"} {
		stale.Put = append(stale.Put, vars.New(name))
		if _, ok, err := s.hog.Store(s.ctx, vars.New(name).Mutate(make([]byte, api.MaxCallBytes/2+1))); !ok {
			t.Fatal(err)
		}
	}
	if newest, _, err := s.hog.Commit(s.ctx, stale); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a small commit got %d large values: %v", len(newest), err)
	}

	conn, err := grpc.NewClient(s.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer hog")
	for _, size := range []int{2 << 20, 10 << 20} {
		call := &emptypb.Empty{}
		call.ProtoReflect().SetUnknown(slices.Repeat([]byte{0x0a, 0}, size/2)) // empty elements of CommitRequest.put
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := conn.Invoke(ctx, api.State_Commit_FullMethodName, call, &api.CommitReply{})
		runtime.ReadMemStats(&after)
		if used := int(after.TotalAlloc - before.TotalAlloc); status.Code(err) != codes.ResourceExhausted || used > 20*size {
			t.Errorf("a call of %d MiB took %d MiB: %.200v", size>>20, used>>20, err)
		}
	}
}

// TestNoVariablesForAgents checks that a token is of no use on the connection of an agent, where no limit would apply to it.
func TestNoVariablesForAgents(t *testing.T) {
	s := startTenants(t, nil)
	s.checkVictim(t) // waits for the election
	conn, err := grpc.NewClient(s.addr, preface.Mark(preface.Agent), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := metadata.AppendToOutgoingContext(s.ctx, "authorization", "Bearer hog")
	if _, err := api.NewStateClient(conn).Fetch(ctx, &api.FetchRequest{Name: "a/x"}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("got %v, want PermissionDenied", err)
	}
}
