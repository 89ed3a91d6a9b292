package run

import (
	"testing"

	"mezzo/api/mezzo/services"
)

func TestProgressBar(t *testing.T) {
	for want, counts := range map[string]services.ArrayStatus{
		"[..............................]": {Count: 100_000},
		"[##########xxxxx>>>>>..........]": {Count: 6, Succeeded: 2, FailedCount: 1, Launched: 1},
		"[#############################x]": {Count: 100_000, Succeeded: 99_999, FailedCount: 1},
		"[#x>...........................]": {Count: 100_000, Succeeded: 1, FailedCount: 1, Launched: 1},
	} {
		if got := progressBar(&counts); got != want {
			t.Errorf("%+v gives %s, want %s", counts, got, want)
		}
	}
}
