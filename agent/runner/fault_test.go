package runner

import (
	"context"
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"time"

	"mezzo/agent/core"
	"mezzo/agent/masterlink/lease"
	"mezzo/api/errs"
	"mezzo/api/mezzo/reasons"
)

var errSick = errors.New("the agent is sick")

// judgeWith makes each test of the agent have a result.
func (b *bench) judgeWith(result error) {
	b.cfg.Judge = func() Judge { return func(context.Context, error) error { return result } }
}

// TestWhoseFault checks that only the agent's own test makes a failed launch its fault, and only a known error the task's.
func TestWhoseFault(t *testing.T) {
	for name, c := range map[string]struct {
		failure, verdict error
		want             reasons.Code
	}{
		"the test fails too":                {errBroken, errSick, reasons.AgentFault},
		"the test passes":                   {errBroken, nil, reasons.LaunchBlocked},
		"the disk is short":                 {errs.Exhausted, nil, reasons.LaunchBlocked},
		"the registry is busy":              {errs.Unavailable, nil, reasons.LaunchBlocked},
		"the lease has run out":             {lease.ErrRunOut, nil, reasons.LaunchBlocked},
		"the image is missing":              {errs.NotFound, nil, ""},
		"the password is refused":           {errs.Invalid, nil, ""},
		"a path leads through a file":       {&fs.PathError{Op: "open", Path: "/a/b", Err: syscall.ENOTDIR}, nil, ""},
		"only the cleanup misses something": {errors.Join(errs.Exhausted, errs.NotFound), nil, reasons.LaunchBlocked},
		"the task is forbidden":             {errs.Forbidden, errSick, ""},
	} {
		onBench(t, name, func(b *bench) {
			b.judgeWith(c.verdict)
			b.fail("prepare:a", c.failure)
			b.launch(core.Owner{})
			equal(b.t, "the code", reasons.Of(last[core.LaunchFailed](b).Err), c.want)
		})
	}
}

func TestStalledLaunch(t *testing.T) {
	onBench(t, "a sick agent gives it up", func(b *bench) {
		b.judgeWith(errSick)
		b.block("launch")
		b.launch(core.Owner{})
		b.pass(2 * stallTime)
		equal(b.t, "the code", reasons.Of(last[core.LaunchFailed](b).Err), reasons.AgentFault)
		equal(b.t, "the command may not begin any more", b.spec.BeforeStart(b.t.Context(), 1), errSick)
	})
	onBench(t, "a healthy agent waits", func(b *bench) {
		b.judgeWith(nil)
		b.block("launch")
		b.launch(core.Owner{})
		b.pass(time.Hour)
		equal(b.t, "the failures", b.count("LaunchFailed"), 0)
	})
	onBench(t, "the command may have begun", func(b *bench) {
		b.judgeWith(errSick)
		b.block("launch")
		b.launch(core.Owner{})
		equal(b.t, "the permission to start", b.spec.BeforeStart(b.t.Context(), 1), nil)
		b.pass(time.Hour)
		equal(b.t, "the failures", b.count("LaunchFailed"), 0)
	})
}
