package sim_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"mezzo/api/link"
	operator "mezzo/api/mesos/v1/master"
	"mezzo/master"
	"mezzo/test/sim"
)

var (
	seeds     = flag.Uint64("seeds", 200, "number of random stories")
	firstSeed = flag.Uint64("first", 1, "seed of the first random story")
	minFaults = flag.Int("faults", 0, "play random stories until this many faults have struck, instead of -seeds")
	keepGoing = flag.Bool("keep-going", false, "list all seeds that fail, and shrink none")
	storyFile = flag.String("story", "", "file with a story for TestStory")
	verbose   = flag.Bool("messages", false, "TestStory also prints each message")
)

// tally hands out the seeds, and sums the results.
type tally struct {
	mu              sync.Mutex
	began           time.Time
	stories, failed uint64
	faults          int
	simulated       time.Duration
}

// next returns the next seed, or false if there have been enough.
func (y *tally) next() (uint64, bool) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.failed > 0 && !*keepGoing || *minFaults > 0 && y.faults >= *minFaults || *minFaults == 0 && y.stories >= *seeds {
		return 0, false
	}
	if y.stories++; y.stories%5000 == 0 {
		fmt.Println(y)
	}
	return *firstSeed + y.stories - 1, true
}

func (y *tally) add(r sim.Result) {
	y.mu.Lock()
	defer y.mu.Unlock()
	y.faults += r.Faults
	y.simulated += r.Elapsed
	if r.Violation != nil {
		y.failed++
	}
}

func (y *tally) String() string {
	took := time.Since(y.began)
	return fmt.Sprintf("%d stories with %d faults, %.1f simulated hours in %v: %.0f faults per second",
		y.stories, y.faults, y.simulated.Hours(), took.Round(time.Second), float64(y.faults)/took.Seconds())
}

// TestRandomStories plays random stories on all CPUs, and shrinks those that fail.
func TestRandomStories(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // a cluster takes only a few megabytes
	y := &tally{began: time.Now()}
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for seed, ok := y.next(); ok; seed, ok = y.next() {
				story := sim.Generate(seed)
				r := sim.Play(story, sim.Options{})
				y.add(r)
				if r.Violation != nil {
					t.Errorf("seed %d: %v", seed, r.Violation)
				}
				if r.Violation != nil && !*keepGoing {
					short := sim.Shrink(story, sim.Options{})
					t.Errorf("save this in a file, and run: go test ./test/sim -run TestStory -story FILE\n# %v\n%v",
						sim.Play(short, sim.Options{}).Violation, short)
				}
			}
		})
	}
	workers.Wait()
	t.Log(y)
}

// TestReplay checks that the text of a story gives the same messages at the same times. It takes a twentieth of the seeds.
func TestReplay(t *testing.T) {
	for seed := *firstSeed; seed <= *firstSeed+*seeds/20; seed++ {
		story := sim.Generate(seed)
		if sim.Play(story, sim.Options{}).Digest != sim.Play(parse(t, story.String()), sim.Options{}).Digest {
			t.Fatalf("seed %d plays in more than one way; does a core depend on the order of a map?\n%s", seed, firstDifference(story))
		}
	}
}

// firstDifference plays a story until two traces differ, and returns the first lines that do.
func firstDifference(story sim.Story) string {
	trace := func() []string {
		var text strings.Builder
		sim.Play(story, sim.Options{Trace: &text, Verbose: true})
		return strings.Split(text.String(), "\n")
	}
	first := trace()
	for range 10 {
		for i, line := range trace() {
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

// TestStory plays the stories in testdata, each of which once failed. With -story it plays that one, and prints what happens.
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

// TestShrink checks that a failing story loses its needless steps.
func TestShrink(t *testing.T) {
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
