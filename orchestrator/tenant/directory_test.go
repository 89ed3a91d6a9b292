package tenant

import (
	"context"
	"errors"
	"testing"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
)

// mixedMaster is a master whose gate answers with an error.
type mixedMaster struct {
	idleMaster
	answer error
}

func (m mixedMaster) RequireUpgraded(context.Context, string) error { return m.answer }

func TestDirectoriesWaitForTheUpgrade(t *testing.T) {
	set := newTestSet(t.Context(), nil)
	set.deps.Master = mixedMaster{answer: errs.Unsupported}
	s := &api.OneOffSubmission{ID: "j", Job: spec.OneOff{Name: "j", Task: spec.Task{Directory: "sha256:0"}}}
	if _, _, err := set.SubmitJob(t.Context(), access.Caller{}, "shop", s); !errors.Is(err, errs.Unsupported) {
		t.Errorf("with a machine of the previous release: got %v", err)
	}
	set.deps.Master = mixedMaster{answer: errs.Unavailable}
	if err := set.requireDirectories(t.Context()); err != nil {
		t.Errorf("with a master that is down: got %v", err)
	}
}
