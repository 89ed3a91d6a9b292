package probe

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"testing"
	"time"

	"mezzo/api/mesos/labels"
	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mezzo/reasons"
)

// TestMissingProgram runs health checks in a real shell. The exit codes are those of POSIX.
func TestMissingProgram(t *testing.T) {
	shell := Target{Run: func(ctx context.Context, c *v1.CommandInfo) (int, string, error) {
		if c.GetValue() != "/bin/sh" {
			return 0, "", reasons.With(reasons.CommandNotFound, errors.New("no such program"))
		}
		cmd := exec.CommandContext(ctx, c.GetValue(), c.GetArguments()[1:]...)
		output, _ := cmd.CombinedOutput() // the exit code has the result
		return cmd.ProcessState.ExitCode(), string(output), nil
	}}
	for _, c := range []struct {
		program, script string
		ok              bool
		want            reasons.Code
	}{
		{"no-curl", "", false, reasons.CommandNotFound},
		{"/bin/sh", "no-curl -f localhost", false, reasons.CommandNotFound},
		{"/bin/sh", "no-curl -f localhost || exit 1", false, reasons.CommandNotFound},
		{"/bin/sh", "/dev/null || exit 1", false, reasons.CommandNotExecutable},
		{"/bin/sh", "no-curl || true || exit 1", true, ""},
		{"/bin/sh", "echo not found; false || exit 1", false, ""},
	} {
		command := &v1.CommandInfo{Shell: new(false), Value: &c.program, Arguments: []string{c.program, "-c", c.script}}
		o := RunHealthCheck(t.Context(), shell, &v1.HealthCheck{Type: v1.HealthCheck_COMMAND.Enum(), Command: command})
		if o.OK != c.ok || o.Reason != c.want {
			t.Errorf("%s %q: got %+v", c.program, c.script, o)
		}
	}
}

// TestCheckReason checks that a missing program is reported once, after the start period, although the grace period goes on.
func TestCheckReason(t *testing.T) {
	p, start := ForTask(&v1.TaskInfo{HealthCheck: &v1.HealthCheck{
		DelaySeconds: new(0.0), IntervalSeconds: new(30.0), GracePeriodSeconds: new(32.0),
	}}), time.Unix(1000, 0)
	p.SetStartInterval(time.Second)
	p.SetPatience(&v1.Labels{Labels: []*v1.Label{{Key: new(labels.Project), Value: new("shop")}}})
	p.Start(start)
	missing := Outcome{Reason: reasons.CommandNotFound}
	var got []string
	for _, o := range []Outcome{missing, missing, missing, missing, {OK: true}, missing} {
		now, _ := p.NextWake()
		p.Due(now, func(k Kind, a Attempt) {
			if p.Result(now, k, a.Number, o) != nil {
				code, _ := p.MissingProgram()
				got = append(got, now.Sub(start).String()+" "+string(code))
			}
		})
	}
	if want := []string{"2s command_not_found", "4s ", "34s "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
