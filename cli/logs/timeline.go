package logs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/api/mezzo/failure"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// maxTimelineBytes limits the output that waits in a timeline.
const maxTimelineBytes = 512 << 20

// timeline merges the lines of several tasks by their times. It is safe for concurrent use.
type timeline struct {
	mu    sync.Mutex // also held while lines are printed
	lines []timedLines
	bytes int // about how much memory lines takes
}

// timedLines is the text for some lines of one stream that have the same time.
type timedLines struct {
	at    string
	text  []byte
	print func(text []byte) error
}

// hold returns a writer that formats lines, and keeps them until the next flush. t may be nil, and the writer then prints at once.
// Both streams of a task share latest, the greatest time so far. So they keep their order even if the agent's clock was set back.
func (t *timeline) hold(latest *string, format func(out, line []byte) []byte, print func(text []byte) error) *output.LineWriter {
	if t == nil {
		return &output.LineWriter{Format: format, Print: print}
	}
	type run struct {
		at    string
		start int // in the writer's text
	}
	var runs []run
	return &output.LineWriter{
		Format: func(out, line []byte) []byte {
			before := *latest
			if before == "" || len(line) < len(before) || string(line[:len(before)]) != before { // most lines share their time
				at, _ := output.CutTime(line) // it is empty for the rest of a long line
				*latest = max(before, at)
			}
			if len(runs) == 0 || *latest != before {
				runs = append(runs, run{*latest, len(out)})
			}
			return format(out, line)
		},
		Print: func(text []byte) error {
			defer func() { runs = runs[:0] }()
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.bytes += len(text) + 100*len(runs); t.bytes > maxTimelineBytes {
				return outputError{failure.Exhausted.Errorf("there is too much output to merge by time; add --tail or --since")}
			}
			text = slices.Clone(text)
			for i, r := range runs {
				end := len(text)
				if i+1 < len(runs) {
					end = runs[i+1].start
				}
				t.lines = append(t.lines, timedLines{r.at, text[r.start:end], print})
			}
			return nil
		},
	}
}

// flush prints the lines that wait, the oldest first. t may be nil.
func (t *timeline) flush() error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := t.lines
	t.lines, t.bytes = nil, 0
	slices.SortStableFunc(lines, func(a, b timedLines) int { return strings.Compare(a.at, b.at) })
	for _, line := range lines {
		if err := line.print(line.text); err != nil {
			return err
		}
	}
	return nil
}

// backlogTime is how long `mezzo logs -f -t` waits for the earlier output of slow agents before it prints that of the others.
const backlogTime = 5 * time.Second

// flushWhile calls work, and then flushes t. With follow it also flushes all the time, once no reader is behind any more.
func (t *timeline) flushWhile(ctx context.Context, follow bool, isBehind func() bool, work func(context.Context) error) error {
	if t == nil || !follow {
		err := work(ctx)
		return errors.Join(err, t.flush())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done, began := make(chan error, 1), time.Now()
	go func() { done <- work(ctx) }()
	tick := time.NewTicker(2 * cmdutil.FollowInterval)
	defer tick.Stop()
	for {
		select {
		case err := <-done:
			return errors.Join(err, t.flush())
		case <-tick.C:
		}
		if isBehind() && time.Since(began) < backlogTime {
			continue
		}
		if err := t.flush(); err != nil {
			cancel()
			<-done
			return err
		}
	}
}
