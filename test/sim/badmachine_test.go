package sim_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"mezzo/master"
	"mezzo/test/sim"
)

// playVariants plays a story with several seeds, each with one of some steps in place of STEP.
func playVariants(t *testing.T, options sim.Options, text string, steps ...string) {
	t.Helper()
	for seed := range 2 * len(steps) {
		story := parse(t, fmt.Sprintf("seed %d machines 3\n%s", seed+1, strings.ReplaceAll(text, "STEP", steps[seed%len(steps)])))
		if v := sim.Play(story, options).Violation; v != nil {
			t.Errorf("%v\n%v", v, story)
		}
	}
}

// TestBadMachine checks that an array with retries and a service survive a machine on which their programs fail at once. Each machine
// fits four elements.
func TestBadMachine(t *testing.T) {
	playVariants(t, sim.Options{}, `wait 5s
		webhook
		spoil h2 1h
		run-sweep 60 takes=20s size=8 retries=1
		wait 15s
		STEP
		wait 4m
		expect-success sweep1
		expect-spoiled 14`, "wait 1s", "kill-master leader 5s", "restart-agent h2 3s", "kill-master all 10s")
	playVariants(t, sim.Options{}, `wait 5s
		spoil h2 1h
		up web replicas=3
		wait 5s
		STEP
		wait 1m
		expect-running web 3
		expect-spoiled 6`, "wait 1s", "kill-master leader 5s")
}

// TestGoneStaysGone checks that the tasks of a machine that is cut off don't return after the master has declared them gone, and that
// the database then runs again with its data.
func TestGoneStaysGone(t *testing.T) {
	forgetful := sim.Options{Master: func(c *master.Config) { c.RegistryMaxAgentAge, c.RegistryGCInterval = 10*time.Second, 10*time.Second }}
	playVariants(t, forgetful, `up web replicas=3
		wait 20s
		up db volume
		await start
		wait 10s
		isolate there 1m
		STEP
		wait 2m
		expect-running db 1
		expect-running web 3`,
		"take-down there 5s", "wait 10s\ntake-down there 5s", "wait 10s\ntake-down there 5s\nwait 15s\nkill-master leader 5s", "wait 10s\nmark-gone there")
}
