package backup

import (
	"strings"
	"testing"

	api "mezzo/api/mezzo/backup"
)

func TestLockedFrameworksAreObstacles(t *testing.T) {
	got := lockedFrameworks([]api.Account{{Name: "ann"}, {Name: "marathon", Frameworks: []string{"apps"}}})
	if len(got) != 1 || !strings.Contains(got[0], "marathon is locked, so its frameworks (apps)") {
		t.Errorf("got %q", got)
	}
}
