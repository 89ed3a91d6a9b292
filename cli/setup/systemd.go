package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"mezzo/api/errs"
)

// Units starts and stops the daemons.
type Units interface {
	State(ctx context.Context, unit string) (UnitState, error)
	Enable(ctx context.Context, unit string) error
	// Start returns at once. If it waited, a call from another unit, such as cloud-init's, could wait for itself.
	Start(ctx context.Context, unit string) error
	// Stop returns when the daemon has ended.
	Stop(ctx context.Context, unit string) error
	// Log returns the last lines of the daemon's log, or "".
	Log(ctx context.Context, unit string) string
}

// UnitState is the state of a systemd unit.
type UnitState struct {
	Installed bool
	Enabled   bool // it starts at boot
	Runs      bool // also true while it starts, or waits for a restart
	Failed    bool // it has ended with an error, and systemd does not restart it
	Restarts  int  // how often systemd has restarted it since the last Start
}

// Systemd returns the units of this machine, or nil if systemd does not run.
func Systemd() Units {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // the test of sd_booted(3)
		return nil
	}
	return systemd{}
}

type systemd struct{}

func systemctl(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s: %w", strings.Join(args, " "), err, strings.TrimSpace(string(out)), errs.Unavailable)
	}
	return string(out), nil
}

func (systemd) State(ctx context.Context, unit string) (UnitState, error) {
	out, err := systemctl(ctx, "show", unit, "--property=LoadState,UnitFileState,ActiveState,NRestarts")
	p := map[string]string{}
	for line := range strings.Lines(out) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		p[name] = value
	}
	restarts, _ := strconv.Atoi(p["NRestarts"]) // missing before systemd 235
	active := p["ActiveState"]
	return UnitState{
		Installed: p["LoadState"] != "not-found", Enabled: p["UnitFileState"] == "enabled", Failed: active == "failed",
		Runs: active == "active" || active == "activating" || active == "reloading", Restarts: restarts,
	}, err
}

func (systemd) Enable(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "enable", unit)
	return err
}

func (systemd) Start(ctx context.Context, unit string) error {
	_, _ = systemctl(ctx, "reset-failed", unit) // fails if the unit is not loaded
	_, err := systemctl(ctx, "start", "--no-block", unit)
	return err
}

func (systemd) Stop(ctx context.Context, unit string) error {
	_, err := systemctl(ctx, "stop", unit)
	return err
}

func (systemd) Log(ctx context.Context, unit string) string {
	out, _ := exec.CommandContext(ctx, "journalctl", "--unit="+unit, "--lines=12", "--output=cat", "--no-pager").Output() // only a hint
	return strings.TrimSpace(string(out))
}
