package operation

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"mezzo/agent/volume"
	"mezzo/api/errs"
	"mezzo/api/mezzo/volumes"
	"mezzo/internal/atomicfile"
	"mezzo/internal/pause"
)

// pendingFile is in the directory of an operation's first volume while its After hooks are due. A Before hook may have locked
// a database, so the After hooks must run even if the agent is killed.
const pendingFile = "after.json"

// pending is the content of pendingFile.
type pending struct {
	Principal string         `json:"principal"`
	Hooks     []volumes.Hook `json:"hooks"`
}

// stopGrace is how long After hooks may go on when the agent stops. Its next start repeats those that need longer.
const stopGrace = 10 * time.Second

// hooks runs the hooks of one Take.
type hooks struct {
	*work
	begun   []begunHook // their After is due
	saved   bool        // pendingFile may exist
	running sync.WaitGroup
	err     error // of the After hooks; set when running is done
}

type begunHook struct {
	volumes.Hook
	exec Exec
}

func (h *hooks) before(ctx context.Context) error {
	due := pending{Principal: h.owner.Principal}
	for _, hook := range h.spec.Take.Hooks {
		exec, err := h.r.cfg.Host.Enter(ctx, h.owner.Principal, hook.Task)
		if errors.Is(err, errs.NotFound) {
			return fail(volumes.HookFailed, "task %.200s does not run on this agent, so its hook can't; try again when it runs", hook.Task)
		} else if err != nil {
			return err
		}
		if len(hook.After) > 0 {
			due.Hooks = append(due.Hooks, volumes.Hook{Task: hook.Task, After: hook.After, Timeout: hook.Timeout})
			text, _ := json.Marshal(due) // it has only strings and numbers
			h.saved = true
			if err := atomicfile.WriteUnsynced(h.volumes[0].Path(pendingFile), text, 0o600); err != nil { // no task survives the machine
				return err
			}
			h.begun = append(h.begun, begunHook{hook, exec})
		}
		h.progress("running a hook", 0, 0)
		if err := runHook(ctx, exec, hook, "before", hook.Before); err != nil {
			return err
		}
	}
	return nil
}

// after starts the After hooks that are due, and calls failed if one fails. The upload need not wait for them.
func (h *hooks) after(failed func(error)) {
	if !h.saved {
		return
	}
	h.saved = false
	h.running.Go(func() {
		h.err = h.r.runAfter(h.volumes[0], h.begun)
		if h.err != nil {
			failed(h.err)
		}
	})
}

func (h *hooks) wait() error {
	h.running.Wait()
	return h.err
}

// runAfter runs After hooks, the last one first, and returns the first error. No cancellation of their operation ends them.
func (r *Manager) runAfter(v volume.Named, all []begunHook) (err error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.ctx))
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		_ = pause.For(ctx, stopGrace)
		cancel()
	})()
	for _, h := range slices.Backward(all) {
		err = cmp.Or(err, runHook(ctx, h.exec, h.Hook, "after", h.After))
	}
	if ctx.Err() == nil {
		_ = atomicfile.Remove(v.Path(pendingFile)) // if it stays, the hooks run once more
	}
	return err
}

func runHook(ctx context.Context, exec Exec, h volumes.Hook, when string, argv []string) error {
	if len(argv) == 0 {
		return nil
	}
	timeout := within(h.Timeout, defaultHook, longestHook)
	code, err := exec(ctx, argv, timeout)
	const what = "the hook that runs %s a snapshot in task %.200s "
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, context.DeadlineExceeded):
		return fail(volumes.HookFailed, what+"was killed after %v; raise its timeout", when, h.Task, timeout)
	case err != nil:
		return fmt.Errorf("%w: %s", fail(volumes.HookFailed, what+"could not start", when, h.Task), errs.Text(err))
	case code != 0:
		return fail(volumes.HookFailed, what+"exited with status %d, see the task's log", when, h.Task, code)
	}
	return nil
}

func hasPendingHooks(v volume.Named) bool {
	_, err := os.Lstat(v.Path(pendingFile))
	return err == nil
}

// runPendingHooks runs the After hooks that an earlier agent process has left. The caller has the volume.
func (r *Manager) runPendingHooks(v volume.Named) {
	text, err := os.ReadFile(v.Path(pendingFile))
	if err != nil {
		return
	}
	var due pending
	_ = json.Unmarshal(text, &due) // only a loss of power damages it, and ends the tasks too
	var all []begunHook
	for _, h := range due.Hooks {
		if exec, err := r.cfg.Host.Enter(r.ctx, due.Principal, h.Task); err == nil {
			all = append(all, begunHook{h, exec})
		} else if !errors.Is(err, errs.NotFound) {
			return // the agent is stopping
		}
	}
	if err := r.runAfter(v, all); err != nil {
		// The error quotes the task's output, which does not belong in the agent's log.
		r.cfg.Log.Warn("the hook after an interrupted snapshot has failed", "volume", v.Name(), "principal", due.Principal)
	}
}
