package resolve

import (
	"testing"
	"time"

	"mezzo/api/mezzo/services"
)

func TestUnlistedRunning(t *testing.T) {
	list := &services.Queue{
		Jobs:    []services.OneOff{{State: "running"}, {State: services.OneOffWaiting}, {State: "failed", Ended: time.Unix(1, 0)}},
		Omitted: 5, Whole: &services.OneOff{Array: services.ArrayStatus{Count: 8, Launched: 3}},
	}
	if got := UnlistedRunning(list); got != 2 {
		t.Errorf("got %d, want 2", got)
	}
}
