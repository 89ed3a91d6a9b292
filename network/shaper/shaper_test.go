package shaper

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestParseSetting(t *testing.T) {
	for _, text := range []string{"", "on", "1G", "0Mbit", "-1Gbit", "NaNGbit", "500Gbit", "eth0", ":1Gbit", "a:1Gbit,a:2Gbit", "1Gbit,2Gbit"} {
		if s, err := ParseSetting(text); err == nil {
			t.Errorf("%q is %v, want an error", text, s)
		}
	}
}

func TestChoose(t *testing.T) {
	for _, c := range []struct {
		setting string
		card    card
		want    string // a rate, or a part of the reason
	}{
		{"auto", card{speed: Gbit}, "1Gbit"},
		{"auto", card{speed: Gbit, ours: true, had: true}, "1Gbit"},
		{"auto", card{}, "no speed"},
		{"auto", card{speed: Gbit, emulated: true}, "virtual"},
		{"auto", card{speed: 25 * Gbit}, "--bandwidth=25Gbit"},
		{"25Gbit", card{speed: 25 * Gbit}, "25Gbit"},
		{"500mbit", card{speed: Gbit, emulated: true}, "500Mbit"},
		{"eth0:2.5Gbit,eth1:1Gbit", card{name: "eth0"}, "2.5Gbit"},
		{"eth0:1Gbit", card{name: "eth1", speed: Gbit}, "does not name it"},
		{"1Gbit", card{foreign: "cake"}, "your own queue, cake"},
		{"1Gbit", card{had: true}, "was removed"},
		{"off", card{speed: Gbit, ours: true, had: true}, "is off"},
	} {
		s, err := ParseSetting(c.setting)
		rate, why := s.choose(c.card)
		if err != nil || rate > 0 && rate.String() != c.want || rate == 0 && (!strings.Contains(why, c.want) || why == c.want) {
			t.Errorf("%s, %+v: got %v, %q, %v; want %s", c.setting, c.card, rate, why, err, c.want)
		}
	}
}

// TestGuarantees starts and ends tasks at random. The guarantees must fit the link, stay near the tasks' reservations, and change rarely.
func TestGuarantees(t *testing.T) {
	const link, steps = Gbit, 2000
	random := rand.New(rand.NewPCG(1, 2))
	var weights []int64
	var scale, sum int64
	writes := 0
	for range steps {
		if len(weights) > 0 && random.IntN(100) < 45 {
			sum, weights = sum-weights[0], weights[1:]
		} else {
			weights = append(weights, 10<<random.IntN(10))
			sum += weights[len(weights)-1]
		}
		if next := rescale(scale, sum); next != scale {
			scale, writes = next, writes+len(weights)
		}
		var all Rate
		for _, c := range fixedClasses(link)[1:] {
			all += c.rate
		}
		for _, w := range weights {
			c := taskClass(firstTask, link, w, scale)
			all += c.rate
			if fair := float64(link) * float64(w) / float64(sum); float64(c.rate) < 0.58*fair {
				t.Fatalf("a task with %d of %d is guaranteed only %v", w, sum, c.rate)
			}
		}
		if all > link {
			t.Fatalf("the guarantees are %v", all)
		}
	}
	if writes > 3*steps {
		t.Errorf("%d starts and ends have changed %d classes of other tasks", steps, writes)
	}
}
