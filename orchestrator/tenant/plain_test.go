package tenant

import (
	"errors"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services/spec"
)

func TestPlainCommandsWaitForTheUpgrade(t *testing.T) {
	one := newShop(t)
	one.set.deps.Master = mixedMaster{}
	all := []*spec.Service{{Name: "web"}, {Name: "load", Restart: spec.Restart{Condition: spec.OnInterruption}}}
	if err := one.requirePlainCommands(t.Context(), all[:1]); err != nil {
		t.Errorf("without a plain command: got %v", err)
	}
	if err := one.requirePlainCommands(t.Context(), all); !errors.Is(err, errs.Unsupported) || !strings.Contains(err.Error(), "give load") {
		t.Errorf("with a plain command: got %v", err)
	}
}
