package core

import (
	"fmt"

	"mezzo/internal/trace"
	"mezzo/master/registry"
)

// output collects the effects of one Step.
type output struct {
	effects []Effect
	// lines counts the log lines of this Step, including those dropped because of maxLines.
	lines int
	// watching is set while the shell wants to be notified of changes to tasks, frameworks and
	// agents. The Watch event sets and clears it.
	watching bool
}

func (o *output) emit(e Effect)   { o.effects = append(o.effects, e) }
func (o *output) reply(err error) { o.emit(Reply{Err: err}) }

// notify emits an effect that reports a change, such as TaskUpdated, but only if o.watching is set.
func (o *output) notify(change Effect) {
	if o.watching {
		o.emit(change)
	}
}

// maxLines limits how many lines one Step may log. Without it, a single call could log 200,000
// rejected tasks, each with a reason of 2000 bytes.
const maxLines = 1000

// trace emits a log line. pairs contains alternating keys and values.
func (o *output) trace(l Level, message string, pairs ...string) {
	o.lines++
	if o.lines > maxLines {
		return
	}
	attrs := make([]Attr, 0, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		attrs = append(attrs, Attr{pairs[i], pairs[i+1]})
	}
	o.emit(Trace{trace.Line{Level: l, Message: message, Attrs: attrs}})
}

// flush returns the effects of the Step and resets o. Registry changes go first, as a Store effect,
// so that no framework or agent sees a change that a failover could lose.
func (o *output) flush(changes []registry.Change) []Effect {
	if n := o.lines - maxLines; n > 0 {
		o.emit(Trace{trace.Line{
			Level: Warn, Message: "further log lines omitted", Attrs: []Attr{{"lines", fmt.Sprint(n)}},
		}})
	}
	effects := o.effects
	if len(changes) > 0 {
		effects = append([]Effect{Store{changes}}, effects...)
	}
	o.effects, o.lines = nil, 0
	return effects
}
