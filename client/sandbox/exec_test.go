package sandbox

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	v1 "mezzo/api/mesos/v1"
	"mezzo/api/mesos/v1/agent"
	"mezzo/api/mezzo/web"
	"mezzo/client"
	"mezzo/internal/taskstream"
)

func (a *streamAgent) exec() (int, error) {
	a.path = web.ExecPath
	return a.stream.Exec(a.t.Context(), &agent.Call_LaunchNestedContainerSession{ContainerId: &v1.ContainerID{Value: new("c")}})
}

// TestExecOutcome checks that an exit code counts only after all output, and together with the end of the stream.
func TestExecOutcome(t *testing.T) {
	all := append(taskstream.Record(taskstream.Stdout, []byte("o")), taskstream.Record(taskstream.Exit, []byte{3})...)
	for n := range len(all) + 1 {
		for _, ends := range []bool{true, false} {
			withAgent(t, func(a *streamAgent) {
				_, _ = a.far.Write(all[:n])
				if ends {
					a.far.CloseWrite()
				} else {
					time.AfterFunc(time.Second, a.far.Close)
				}
				code, err := a.exec()
				if (err == nil) != (ends && n == len(all)) || err == nil && (code != 3 || a.stdout.String() != "o") ||
					!ends && !errors.Is(err, ErrCommandLost) {
					t.Errorf("%d of %d bytes, ended: %t: got the code %d, %q and %v", n, len(all), ends, code, a.stdout.String(), err)
				}
			})
		}
	}
}

func TestExecRefused(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		a.answers = []answer{refusal(http.StatusServiceUnavailable, "")} // the command may have started
		if _, err := a.exec(); client.StatusOf(err) != http.StatusServiceUnavailable || a.requests != 1 {
			t.Errorf("got %v after %d requests", err, a.requests)
		}
	})
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		withAgent(t, func(a *streamAgent) {
			a.answers = []answer{a.accept, a.drop, refusal(status, "")}
			if _, err := a.exec(); err == nil || !strings.Contains(err.Error(), "login has ended") || a.requests != 3 {
				t.Errorf("status %d: got %v after %d requests", status, err, a.requests)
			}
		})
	}
}

// TestExecAfterOutage checks that an outage that has ended does not count, however long the command runs afterwards.
func TestExecAfterOutage(t *testing.T) {
	withAgent(t, func(a *streamAgent) {
		a.answers = []answer{a.accept, a.drop, unreachable, unreachable}
		reports := 0
		a.stream.AfterAttempt = func(context.Context, error) { reports++ }
		time.AfterFunc(2*taskstream.Patience, func() {
			_, _ = a.far.Write(taskstream.Record(taskstream.Exit, []byte{0}))
			a.far.CloseWrite()
		})
		if _, err := a.exec(); err != nil || reports != 5 {
			t.Errorf("got %v after %d reports", err, reports)
		}
	})
}
