package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"mezzo/api/errs"
	"mezzo/internal/atomicfile"
)

// An agent must return to the containerd that has its tasks, even if that one is down when the agent starts. Another
// containerd would know none of them, and the agent would report them as gone. So Config.Dir records the choice.

// lastUsed returns the containerd that was last used with this directory: its socket, Private, or "" if there was none.
func (p paths) lastUsed() (string, error) {
	socket, err := os.ReadFile(p.external)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(p.config); err == nil {
			return Private, nil
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("find out which containerd has this agent's tasks: %w", err)
	}
	return string(socket), nil
}

// remember makes lastUsed return d's containerd. It writes only if that is a change, so it works on a full disk.
func (p paths) remember(d *Daemon) error {
	choice := Private
	if !d.private {
		choice, _ = filepath.Abs(d.address) // it fails only without a current directory, where the connection would have failed
	}
	if last, err := p.lastUsed(); err != nil || last == choice {
		return err
	}
	if d.private {
		return atomicfile.Remove(p.external)
	}
	if err := p.makeDir(); err != nil {
		return err
	}
	return atomicfile.Write(p.external, []byte(choice), 0o600)
}

// checkSwitch returns an error if tasks may still run in last, the containerd that the agent is about to leave. last is a
// result of lastUsed. next is the connection to the new containerd, or nil if the new one is private.
func checkSwitch(ctx context.Context, cfg Config, last string, next *Daemon) error {
	if cfg.Running == nil {
		return nil
	}
	running, err := cfg.Running()
	if errors.Is(err, errs.Conflict) || err == nil && len(running) == 0 {
		return err
	}
	if next != nil { // it may be the same containerd under another path
		for _, id := range running {
			if _, err := next.client.ContainerService().Get(ctx, id); err == nil {
				return nil
			}
		}
	}
	last = cmp.Or(last, SystemAddress) // if the record is lost, the usual one is the best guess
	return errors.Join(fmt.Errorf("can't switch to another containerd, because tasks may still run in the one that this agent used before. "+
		"Start the agent with --containerd=%s (with the package: in a file /etc/mezzo/agent.conf.d/*.conf). "+
		"You can switch once the agent has no tasks, or after a reboot: %w", last, errs.Conflict), err)
}

// dialChosen connects to the socket cfg.Address, unless the tasks are in another containerd.
func dialChosen(ctx context.Context, cfg Config, log *slog.Logger) (*Daemon, error) {
	d, err := dial(ctx, cfg.Address, cfg.Namespace, log)
	if err != nil || cfg.Dir == "" {
		return d, err
	}
	if last, _ := newPaths(cfg.Dir).lastUsed(); last != "" && last != cfg.Address {
		if err := checkSwitch(ctx, cfg, last, d); err != nil {
			return nil, errors.Join(err, d.Close())
		}
	}
	return d, nil
}
