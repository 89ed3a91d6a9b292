package setup

import (
	"context"
	"fmt"
	"strings"

	"mezzo/api/errs"
	"mezzo/api/wire/routes"
)

// encryption returns the value of Result.Encryption. It is empty if the cluster has run before, and its leader can't be asked.
func (r *run) encryption(ctx context.Context) string {
	var l routes.Listing
	switch flag := r.master.flag(encryptionFlag); {
	case len(r.result.Commands) == 0 && askAsRoot(ctx, r.master, "/network", &l) == nil:
		return l.Encryption
	case flag != "auto":
		return flag
	case !r.isNewCluster:
		return ""
	case r.NoAgent:
		return routes.Encryption_UNDECIDED.Word()
	case r.HasWireGuard():
		return routes.Encryption_ON.Word()
	}
	return routes.Encryption_UNAVAILABLE.Word()
}

// watchForRefusal returns a function that fails once the leader has refused the agent for its lack of WireGuard. The agent
// itself retries for ever, and only its log has the reason. Lines that are already in the log are ignored: they may be outdated.
//
//mezzo:readstext of the agent's log, by a constant that the leader shares
func (r *run) watchForRefusal(ctx context.Context) func() error {
	if r.HasWireGuard() {
		return func() error { return nil }
	}
	before := r.Units.Log(ctx, Unit(r.agent.kind))
	return func() error {
		for line := range strings.Lines(r.Units.Log(ctx, Unit(r.agent.kind))) {
			if strings.Contains(line, routes.NoWireGuard) && !strings.Contains(before, strings.TrimSpace(line)) {
				return fmt.Errorf("%s: %s: %w", routes.NoWireGuard, routes.InstallWireGuard, errs.Unsupported)
			}
		}
		return nil
	}
}
