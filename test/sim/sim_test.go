package sim_test

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	operator "mezzo/api/mesos/v1/master"
	"mezzo/api/wire/link"
	"mezzo/internal/testenv"
	"mezzo/master"
	"mezzo/test/sim"
)

var (
	seeds     = flag.Uint64("seeds", 200, "number of random stories")
	firstSeed = flag.Uint64("first", 1, "seed of the first random story")
	storyFile = flag.String("story", "", "file with a story for TestStory")
	verbose   = flag.Bool("messages", false, "TestStory also prints each message")
)

// TestReplay checks that the text of a story gives the same messages at the same times, whether or not they are encoded.
// It takes a twentieth of the seeds.
func TestReplay(t *testing.T) {
	for seed := *firstSeed; seed <= *firstSeed+*seeds/20; seed++ {
		story := sim.Generate(seed)
		first, second := sim.Play(story, sim.Options{Encode: true}), sim.Play(parse(t, story.String()), sim.Options{Encode: true})
		if first.Digest != second.Digest || first.MessageDigest != second.MessageDigest {
			t.Fatalf("seed %d plays in more than one way; does a core depend on the order of a map?\n%s",
				seed, firstDifference(story, sim.Options{Encode: true}))
		}
		if sim.Play(story, sim.Options{}).Digest != first.Digest {
			t.Fatalf("seed %d plays differently without encoding; does a core change a message that it has sent or received?\n%s",
				seed, firstDifference(story, sim.Options{}))
		}
	}
}

// firstDifference plays a story with options until its trace differs from one with encoding, and returns the first lines that do.
func firstDifference(story sim.Story, options sim.Options) string {
	trace := func(o sim.Options) []string {
		var text strings.Builder
		o.Trace, o.Verbose = &text, true
		sim.Play(story, o)
		return strings.Split(text.String(), "\n")
	}
	first := trace(sim.Options{Encode: true})
	for range 10 {
		for i, line := range trace(options) {
			if line != first[i] {
				return first[i] + "\n" + line
			}
		}
	}
	return "ten further plays were all the same"
}

func parse(t *testing.T, text string) sim.Story {
	t.Helper()
	story, err := sim.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return story
}

func read(t *testing.T, path string) sim.Story {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return parse(t, string(text))
}

// TestStory plays the stories in testdata, most of which once failed. With -story it plays that one, and prints what happens.
func TestStory(t *testing.T) {
	paths, options := []string{*storyFile}, sim.Options{Trace: os.Stdout, Verbose: *verbose}
	if *storyFile == "" {
		paths, _ = filepath.Glob("testdata/*.txt") // the pattern is valid
		options = sim.Options{}
	}
	for _, path := range paths {
		if v := sim.Play(read(t, path), options).Violation; v != nil {
			t.Errorf("%s: %v", path, v)
		}
	}
}

// TestFindsOldDefects takes the fixes of two defects out. Their saved stories must fail again, and so must a random one.
// The bounds are raised for the other promises that the defects break.
func TestFindsOldDefects(t *testing.T) {
	testenv.Costly(t)
	const never = 24 * time.Hour
	for _, defect := range []struct {
		story   string
		options sim.Options
		want    sim.Kind
	}{
		{
			// The services don't learn of silent agents, and a new leader waits ten minutes. The old promise was 75 s.
			"leader_machine_dies",
			sim.Options{
				Agents: func(list *operator.Response_GetAgents) { list.SuspectAgents = nil }, Master: (*master.Config).WaitAsMesos,
				Bounds: sim.Bounds{Ready: 90 * time.Second, Repair: never},
			},
			sim.FalseReady,
		},
		{
			// The master expects no beats, so it offers an agent for as long as its connection seems open.
			"job_for_dead_machine",
			sim.Options{Hello: func(h *link.Hello) { h.Beats = false }, Bounds: sim.Bounds{Ready: never, Repair: never}},
			sim.SentToSuspect,
		},
	} {
		t.Run(defect.story, func(t *testing.T) {
			fails := func(story sim.Story) bool {
				v := sim.Play(story, defect.options).Violation
				return v != nil && v.Kind == defect.want
			}
			if !fails(read(t, "testdata/"+defect.story+".txt")) {
				t.Errorf("the saved story does not end with %q", defect.want)
			}
			seed := uint64(1)
			for ; !fails(sim.Generate(seed)); seed++ {
				if seed == 200 {
					t.Fatalf("none of %d random stories ends with %q", seed, defect.want)
				}
			}
		})
	}
}

// TestOldDisksNeedMarks checks that the saved story puts the masters' disks back, and that only the agents' marks show that.
func TestOldDisksNeedMarks(t *testing.T) {
	v := sim.Play(read(t, "testdata/old_disks.txt"), sim.Options{Hello: func(h *link.Hello) { h.Mark = nil }}).Violation
	if v == nil || v.Kind != sim.OldState {
		t.Errorf("without marks, the story ends with %v", v)
	}
}

// TestFailoverHasOneWriter checks that the saved story reaches a failover, and that it has two writers if a leader takes a silence
// for an hour longer than it is.
func TestFailoverHasOneWriter(t *testing.T) {
	story := read(t, "testdata/failover_from_a_live_machine.txt")
	var trace strings.Builder
	if v := sim.Play(story, sim.Options{Trace: &trace}).Violation; v != nil {
		t.Fatal(v)
	}
	if !regexp.MustCompile(`(?s)the lease of \S+ runs out.*the recovery of volume db_data on h\d has succeeded`).MatchString(trace.String()) {
		t.Errorf("the story has no failover after the end of a lease:\n%s", &trace)
	}
	if v := sim.Play(story, sim.Options{ClockError: time.Hour}).Violation; v == nil || v.Kind != sim.TwoWriters {
		t.Errorf("with a failover that does not wait for the lease: got %v, want %q", v, sim.TwoWriters)
	}
}

// TestGangWaitsForLease checks that the saved story has two attempts at once if a leader does not wait for the lost rank's lease.
func TestGangWaitsForLease(t *testing.T) {
	story := read(t, "testdata/gang_loses_leader_and_agent.txt")
	if v := sim.Play(story, sim.Options{ClockError: time.Hour}).Violation; v == nil || v.Kind != sim.RanTwice {
		t.Errorf("got %v, want %q", v, sim.RanTwice)
	}
}

// TestShrink checks that a failing story loses its needless steps.
func TestShrink(t *testing.T) {
	testenv.Costly(t)
	story := parse(t, `seed 1 machines 4
		up web replicas=2 check port=8080
		await start
		kill-agent h1 3s
		wait 4s
		power-off h2 2m
		run takes=2s
		wait 9s
		scale web 3
		up db volume
		wait 20s`)
	options := sim.Options{Bounds: sim.Bounds{Ready: 2 * time.Second}} // a promise that mezzo does not make
	want, short := sim.Play(story, options).Violation.Kind, sim.Shrink(story, options)
	if v := sim.Play(short, options).Violation; v == nil || v.Kind != want || len(short.Steps) > 4 {
		t.Errorf("got %v from this story, want %q from at most four steps:\n%v", v, want, short)
	}
}
