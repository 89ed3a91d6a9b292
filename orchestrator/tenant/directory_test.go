package tenant

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"mezzo/access"
	"mezzo/api/errs"
	api "mezzo/api/mezzo/services"
	"mezzo/api/mezzo/services/spec"
	"mezzo/orchestrator/core"
	"mezzo/orchestrator/core/state"
)

// mixedMaster is a master whose gate answers with an error.
type mixedMaster struct {
	idleMaster
	answer error
}

func (m mixedMaster) RequireUpgraded(context.Context, string) error { return m.answer }
func (m mixedMaster) RequireCurrent(context.Context, string) error  { return m.answer }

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

// A master of 0.3.0 that was down during the submission would run the job without its files. So it must refuse the team.
func TestDirectoriesAreAFeature(t *testing.T) {
	one := newShop(t)
	one.core, _ = core.New(state.Config{}, nil)
	for _, directory := range []string{"", digest.FromString("").String()} {
		sub := &api.OneOffSubmission{ID: fmt.Sprint("j", len(directory))}
		sub.Job = spec.OneOff{Name: "j", Task: spec.Task{Image: spec.Image{Name: "x"}, Directory: directory}}
		job, err := one.core.OneOffs().Plan(sub)
		if err != nil {
			t.Fatal(err)
		}
		one.core.OneOffs().Submit(time.Now(), sub, job, state.Author{}, nil)
		one.noteFeatures()
		if required := one.header.Features.GetRequired(); slices.Contains(required, "directories") != (directory != "") {
			t.Errorf("with the directory %q, the team requires %v", directory, required)
		}
	}
}
