package services

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"mezzo/access"
	"mezzo/access/guard"
	"mezzo/api/errs"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
)

// A member can leave a dropped job behind one of an admin. The retry by that admin must not let it write to a volume from which
// a privileged job has begun to read meanwhile.
func TestRetryLendsNoPowersOverVolumes(t *testing.T) {
	one, _ := tenantsWith(nil)
	quiet := slog.New(slog.DiscardHandler)
	var err error
	if one.term.guard, err = guard.New(guard.Config{}, guard.Deps{Log: quiet, Audit: quiet}); err != nil {
		t.Fatal(err)
	}
	one.term.master = idleMaster{}
	admin, member := access.Caller{Principal: "root", Level: access.Admin}, access.Caller{Principal: "mal", Level: access.Member}
	q := one.core.OneOffs()
	submit := func(c access.Caller, id string, task spec.Task) {
		task.Image.Name, task.NetworkMode = "x", spec.NoNetwork
		sub := &api.OneOffSubmission{ID: id, Job: spec.OneOff{Name: id, Task: task}}
		next, err := q.Plan(sub)
		if err != nil {
			t.Fatal(err)
		}
		q.Submit(time.Now(), sub, next, one.author(c), nil)
	}
	mount := func(volume string, readOnly bool) []spec.Mount {
		return []spec.Mount{{Kind: spec.VolumeMount, Source: volume, Target: "/v", ReadOnly: readOnly}}
	}
	submit(member, "planted", spec.Task{Mounts: mount("scripts", false)})
	submit(member, "harmless", spec.Task{Mounts: mount("other", false)})
	q.Kill(time.Now(), "planted", nil)
	q.Kill(time.Now(), "harmless", nil)
	submit(admin, "runner", spec.Task{Mounts: mount("scripts", true), Options: []spec.Option{{Key: "privileged", Value: "true"}}})
	for id, want := range map[string]error{"planted": errs.Forbidden, "harmless": nil} {
		_, err := q.Retry(time.Now(), api.OneOffRetry{ID: id}, one.author(admin), one.retryChecker(t.Context(), admin))
		if !errors.Is(err, want) {
			t.Errorf("the admin retries %s: got %v, want %v", id, err, want)
		}
	}
}
