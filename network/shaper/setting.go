//mezzo:pure file

package shaper

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/errs"
)

// Rate is a speed in bits per second.
type Rate uint64

// Units of a Rate.
const (
	Mbit Rate = 1e6
	Gbit Rate = 1e9
)

const (
	// maxRate keeps the sizes of a class's buckets within 32 bits.
	maxRate = 400 * Gbit
	// maxAutoRate is the speed of the fastest card that is shared without an explicit rate. All CPUs send through the one lock of
	// the queue, so the cost grows with the speed. docs/design/isolation.md#bandwidth has the measurements.
	maxAutoRate = 10 * Gbit
)

// String returns the rate as the flag takes it, such as "2.5Gbit".
func (r Rate) String() string {
	if r >= Gbit {
		return fmt.Sprintf("%.4gGbit", float64(r)/float64(Gbit))
	}
	return fmt.Sprintf("%.4gMbit", float64(r)/float64(Mbit))
}

func parseRate(text string) (Rate, bool) {
	for suffix, unit := range map[string]Rate{"mbit": Mbit, "gbit": Gbit} {
		if digits, ok := strings.CutSuffix(strings.ToLower(text), suffix); ok {
			n, err := strconv.ParseFloat(digits, 64)
			n *= float64(unit)
			return Rate(n), err == nil && n >= float64(Mbit) && n <= float64(maxRate)
		}
	}
	return 0, false
}

// Setting is the value of the agent's --bandwidth. The zero value is "off".
type Setting struct {
	On    bool
	Rate  Rate            // of all cards; 0 takes the speed that each reports
	Named map[string]Rate // if it is not empty, only these devices are shared, of whatever kind they are
}

// ParseSetting reads "off", "auto", a rate such as "1Gbit", or a list such as "eth0:1Gbit,eth1:25Gbit".
//
// Errors: errs.Invalid.
func ParseSetting(text string) (Setting, error) {
	if text == "off" || text == "auto" {
		return Setting{On: text == "auto"}, nil
	}
	if rate, ok := parseRate(text); ok {
		return Setting{On: true, Rate: rate}, nil
	}
	s := Setting{On: true, Named: map[string]Rate{}}
	for part := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(part, ":")
		rate, ok := parseRate(value)
		if !ok || name == "" || s.Named[name] != 0 {
			return Setting{}, fmt.Errorf("want auto, off, a rate from 1Mbit to %v, or a rate for each interface, as in eth0:1Gbit,eth1:25Gbit: %w",
				maxRate, errs.Invalid)
		}
		s.Named[name] = rate
	}
	return s, nil
}

// card is what the kernel and the agent's record say about a network device.
type card struct {
	name     string
	index    int
	running  bool   // it is up, and has a carrier
	speed    Rate   // 0 if it reports none
	emulated bool   // a hypervisor has made its speed up
	ours     bool   // it has our queue
	foreign  string // the kind of a queue that the operator has chosen, or empty
	had      bool   // this agent has given it the queue since the last boot
}

// defaultQueues are the kinds of queues that the kernel and systemd give to a card. Another kind means that the operator has set
// net.core.default_qdisc, for example to fq for BBR.
var defaultQueues = []string{"mq", "noqueue", "noop", "pfifo_fast", "fq_codel"}

// isDefaultQueue reports whether nobody has chosen a queue. Only the kernel's own have the handle 0.
func isDefaultQueue(kind string, handle uint32) bool {
	return handle == 0 && slices.Contains(defaultQueues, kind)
}

// choose returns the rate at which a running card is shared, or 0 and the reason why it is not.
func (s Setting) choose(c card) (rate Rate, why string) {
	given := max(s.Rate, s.Named[c.name])
	switch {
	case !s.On:
		return 0, "--bandwidth is off"
	case len(s.Named) > 0 && given == 0:
		return 0, "--bandwidth does not name it"
	case c.foreign != "":
		return 0, "it has your own queue, " + c.foreign
	case c.had && !c.ours:
		return 0, "its queue was removed since the last boot"
	case given > 0:
		return given, ""
	case c.speed == 0:
		return 0, "it reports no speed; set --bandwidth=RATE"
	case c.emulated:
		return 0, "it is virtual; set --bandwidth=RATE"
	case c.speed > maxAutoRate:
		return 0, fmt.Sprintf("too costly above %v; --bandwidth=%v forces it", maxAutoRate, c.speed)
	}
	return c.speed, ""
}
