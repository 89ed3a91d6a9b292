package core

import "testing"

// TestLiveViewIgnoresHistory checks that the view for periodic work costs the same with completed tasks as without.
func TestLiveViewIgnoresHistory(t *testing.T) {
	c := newTestCore()
	e := runInNetwork(c, "shop")
	cost := func() float64 { return testing.AllocsPerRun(3, func() { c.LiveView() }) }
	before := cost()
	for range 100 {
		e.framework.completed = append(e.framework.completed, e)
	}
	if after, shown := cost(), len(c.View().Frameworks[0].Completed); after != before || shown != 100 {
		t.Errorf("LiveView makes %v allocations, and %v without history; View has %d completed tasks", after, before, shown)
	}
}
