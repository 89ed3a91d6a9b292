package daemon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"

	"mezzo/api/errs"
)

// ErrNotInstalled means that a private containerd is needed, but its program is missing.
var ErrNotInstalled = fmt.Errorf("is not installed: %w", errs.NotFound)

// Inspection describes the containerd that Connect would choose.
type Inspection struct {
	Version string   // empty if it is a private one that has yet to be started
	Dirs    []string // those of its images, its root file systems and, last, its socket
}

// Inspect asks the containerd that cfg chooses for its version. Unlike Connect, it starts and changes nothing. inUse
// means that an agent has connected with cfg, so that containerd must be running.
//
// Errors: ErrNotInstalled; those of Connect if it does not answer.
func Inspect(ctx context.Context, cfg Config, inUse bool) (Inspection, error) {
	if cfg.Address != "" && cfg.Address != Private {
		return inspect(ctx, cfg.Address)
	}
	p := newPaths(cfg.Dir)
	last, err := p.lastUsed()
	switch {
	case cfg.Address == Private, last == Private:
	case err != nil:
		return Inspection{}, err
	case last != "" || inUse || probe(SystemAddress) == nil:
		return inspect(ctx, cmp.Or(last, SystemAddress))
	}
	binary := cmp.Or(cfg.Binary, "containerd")
	if _, err := exec.LookPath(binary); err != nil {
		return Inspection{}, fmt.Errorf("%s %w", binary, ErrNotInstalled)
	}
	if !inUse && probe(p.socket) != nil {
		return Inspection{}, nil
	}
	return inspect(ctx, p.socket)
}

func inspect(ctx context.Context, address string) (Inspection, error) {
	d, err := dial(ctx, address, DefaultNamespace, slog.New(slog.DiscardHandler))
	if err != nil {
		return Inspection{}, err
	}
	return Inspection{Version: d.version, Dirs: append(d.Dirs(), filepath.Dir(address))}, d.client.Close()
}

// LogFile returns the path of the log of a private containerd with this Config.Dir.
func LogFile(dir string) string { return newPaths(dir).log }
