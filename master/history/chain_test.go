package history

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"mezzo/api/wire/link"
)

var key = []byte("the masters' key")

// TestLacksExactlyWhatIsLost lets a log change, elect leaders and go back to copies of itself. The model gives each change a number that
// never repeats. The chain must lack a mark exactly if the log lacks the mark's change, and no pause has overruled the mark.
func TestLacksExactlyWhatIsLost(t *testing.T) {
	type disk struct {
		chain   Chain
		changes []uint64 // by position, from 1
	}
	type issued struct {
		mark   *link.Mark
		change uint64
	}
	rapid.Check(t, func(t *rapid.T) {
		var (
			log       disk
			copies    []disk
			marks     []issued
			number    uint64
			overruled int // the marks before this index
			now       = time.Unix(1e9, 0)
		)
		position := func() uint64 { return uint64(len(log.changes)) }
		change := func(*rapid.T) {
			number++
			log.changes = append(slices.Clip(log.changes), number)
			marks = append(marks, issued{log.chain.Mark(key, position()), number})
		}
		elect := func(t *rapid.T) {
			log.chain = Decode(log.chain.Encode()).Begin(number+1, position())
			change(t)
		}
		elect(t)
		t.Repeat(map[string]func(*rapid.T){
			"change": change,
			"elect":  elect,
			"copy":   func(*rapid.T) { copies = append(copies, log) },
			"restore": func(t *rapid.T) {
				if len(copies) > 0 {
					log, overruled = rapid.SampledFrom(copies).Draw(t, "copy"), 0
					elect(t)
				}
			},
			"pause": func(t *rapid.T) {
				now = now.Add(time.Minute)
				log.chain, overruled = log.chain.overrule(now, 0), len(marks)
				elect(t)
			},
			"": func(t *rapid.T) {
				for i, m := range marks {
					isExcused := i < overruled || m.mark.GetEpoch() < log.chain.Epoch
					want := !isExcused && !slices.Contains(log.changes, m.change)
					if got := log.chain.Lacks(key, m.mark, position()); got != want {
						t.Fatalf("%+v lacks %v: got %t, want %t", log, m.mark, got, want)
					}
				}
			},
		})
	})
}

func TestOnlySignedMarksCount(t *testing.T) {
	old := Chain{}.Begin(1, 0)
	lost := old.Begin(2, 10)
	restored := old.Begin(3, 5)
	raised := restored.Mark(key, 6)
	raised.Position = 99
	unsigned := proto.CloneOf(lost.Mark(key, 20))
	unsigned.Signature = nil
	for name, c := range map[string]struct {
		key  []byte
		mark *link.Mark
		want bool
	}{
		"a true mark":                     {key, lost.Mark(key, 20), true},
		"none":                            {key, nil, false},
		"an empty one":                    {key, &link.Mark{}, false},
		"an unsigned one":                 {key, unsigned, false},
		"a raised position":               {key, raised, false},
		"another cluster":                 {key, lost.Mark([]byte("another key"), 20), false},
		"the public number of the chain":  {key, lost.Mark(nil, 20), false},
		"a true mark, unsecured":          {nil, lost.Mark(nil, 20), true},
		"another cluster, unsecured":      {nil, Chain{}.Begin(7, 0).Mark(nil, 20), false},
		"this term, after a memory image": {key, restored.Mark(key, 51), true},
	} {
		if got := restored.Lacks(c.key, c.mark, 50); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestLongAbsence(t *testing.T) {
	c := Chain{}.Begin(1, 0)
	first, lost := c.Mark(key, 1), c.Begin(9999, 1).Mark(key, 500)
	for id := uint64(2); id < maxTerms+100; id++ {
		c = c.Begin(id, id-1)
	}
	if len(c.Ended) != maxTerms || c.Lacks(key, first, 1000) || !c.Lacks(key, lost, 1000) {
		t.Errorf("with %d terms, the chain lacks the first mark: %t; and the lost one: %t",
			len(c.Ended), c.Lacks(key, first, 1000), c.Lacks(key, lost, 1000))
	}
}

// TestOverruleWithWrongClock restores a disk whose clock is behind the epoch of the agents' marks.
func TestOverruleWithWrongClock(t *testing.T) {
	mark := Chain{}.overrule(time.Unix(4e9, 0), 0).Begin(1, 0).Mark(key, 1)
	if c := (Chain{}).overrule(time.Unix(-5, 0), mark.GetEpoch()).Begin(2, 0); c.Lacks(key, mark, 1) {
		t.Errorf("%+v would pause again for %v", c, mark)
	}
}
