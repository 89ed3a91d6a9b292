package loop

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/master/core"
)

// TestOnlyALoopWithoutProgressIsStuck checks, on a fake clock, loops that are idle, far behind, and blocked.
func TestOnlyALoopWithoutProgressIsStuck(t *testing.T) {
	const limit = 10 * time.Second
	for name, tc := range map[string]struct {
		requests int
		each     time.Duration
		stuck    bool
	}{
		"idle":               {0, 0, false},
		"two minutes behind": {1200, 100 * time.Millisecond, false},
		"blocked":            {1, 2 * limit, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := Config{Core: core.Config{Master: &v1.MasterInfo{Id: new("m")}, AllocationInterval: time.Hour, RegistryGCInterval: time.Hour}}
			cfg.Core.Allocator.SetDefaults()
			l, err := Load(cfg, manualTerm{}, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			for range tc.requests {
				_ = l.inbox.put("", request{inspect: func(*core.Core) { <-time.After(tc.each) }})
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			go func() { _ = l.Run(ctx) }()
			if err := l.AwaitStuck(ctx, limit); errors.Is(err, context.DeadlineExceeded) == tc.stuck {
				t.Errorf("%s: AwaitStuck returned %v", name, err)
			}
			<-l.exited
		})
	}
}
