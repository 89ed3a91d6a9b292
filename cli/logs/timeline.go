package logs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
)

// maxTimelineBytes limits the output that waits in a timeline.
const maxTimelineBytes = 512 << 20

// timeline merges the lines of several tasks by their times. It is safe for concurrent use.
type timeline struct {
	mu    sync.Mutex // also held while lines are printed
	lines []timedLine
	bytes int // about how much memory lines takes
}

type timedLine struct {
	at    string
	text  []byte
	print func(line []byte) error
}

// hold returns a function like print that keeps each line until the next flush. t may be nil, and then returns print.
// Both streams of a task share latest, the greatest time so far. So they keep their order even if the agent's clock was set back.
func (t *timeline) hold(latest *string, print func(line []byte) error) func(line []byte) error {
	if t == nil {
		return print
	}
	return func(line []byte) error {
		at, _ := output.CutTime(line) // it is empty for the rest of a long line
		*latest = max(*latest, at)
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.bytes += len(line) + 100; t.bytes > maxTimelineBytes {
			return outputError{errors.New("there is too much output to merge by time; add --tail or --since")}
		}
		t.lines = append(t.lines, timedLine{*latest, slices.Clone(line), print})
		return nil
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
	slices.SortStableFunc(lines, func(a, b timedLine) int { return strings.Compare(a.at, b.at) })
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
