package logs

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"mezzo/api/outputtimes"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/client/sandbox"
)

// maxMarks limits the marks that are read for one stream, because a task can write to that file.
const maxMarks = 4 << 20

// lineTimes finds the time of each line of one stream, in the marks that its agent has written. It drops the lines
// before a time, and can put the time before the others.
type lineTimes struct {
	show  bool
	since time.Time // zero: all lines are kept

	file    *sandbox.Tail                 // reads the marks
	marks   map[uint64][]outputtimes.Mark // by inode, sorted by offset
	count   int                           // of all marks so far
	partial []byte                        // the beginning of the next mark
	midLine bool                          // the output so far does not end with a newline
	drops   bool                          // the current line is dropped
}

// Write takes bytes of the file with the marks.
func (l *lineTimes) Write(p []byte) (int, error) {
	b := append(l.partial, p...)
	for ; len(b) >= outputtimes.MarkBytes; b = b[outputtimes.MarkBytes:] {
		if l.count++; l.count > maxMarks {
			return 0, errors.New("the task has too much output for --timestamps and --since")
		}
		m := outputtimes.ParseMark(b)
		known := l.marks[m.Inode]
		if len(known) > 0 && m.Offset < known[len(known)-1].Offset { // a new file has the inode of a deleted one
			known = nil
		}
		l.marks[m.Inode] = append(known, m)
	}
	l.partial = slices.Clone(b)
	return len(p), nil
}

// attach makes t pass its data through l.apply before writing it.
func (l *lineTimes) attach(t *sandbox.Tail) {
	l.file = &sandbox.Tail{Sandbox: t.Sandbox, Name: outputtimes.FileName(t.Name), To: l}
	l.marks = map[uint64][]outputtimes.Mark{}
	t.Convert = l.apply
}

// apply implements sandbox.Tail.Convert.
func (l *lineTimes) apply(ctx context.Context, fileID string, offset int64, data []byte) (out []byte, err error) {
	if err := l.file.Drain(ctx); err != nil && !cmdutil.IsNotFound(err) {
		return nil, err
	}
	number, _, _ := strings.Cut(fileID, "-")
	inode, _ := strconv.ParseUint(number, 16, 64) // without an identity, no mark matches
	return l.convert(l.marks[inode], offset, data), nil
}

// convert is apply for data at an offset of the file that has these marks.
func (l *lineTimes) convert(marks []outputtimes.Mark, offset int64, data []byte) (out []byte) {
	for line := range bytes.Lines(data) {
		if !l.midLine {
			text := output.UnknownTime
			l.drops = false
			if i := sort.Search(len(marks), func(i int) bool { return marks[i].Offset > offset }); i > 0 && marks[i-1].UnixNanos > 0 {
				at := time.Unix(0, marks[i-1].UnixNanos)
				text, l.drops = at.UTC().Format(output.TimeLayout), at.Before(l.since)
			}
			if l.show && !l.drops {
				out = append(append(out, text...), ' ')
			}
		}
		if !l.drops {
			out = append(out, line...)
		}
		l.midLine = line[len(line)-1] != '\n'
		offset += int64(len(line))
	}
	return out
}

// maxTimelineBytes limits the output that waits in a timeline.
const maxTimelineBytes = 512 << 20

// timeline merges the lines of several streams by their times. It is safe for concurrent use.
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
func (t *timeline) hold(print func(line []byte) error) func(line []byte) error {
	if t == nil {
		return print
	}
	last := ""
	return func(line []byte) error {
		if at, _ := output.CutTime(line); at != "" { // otherwise it continues a long line
			last = at
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.bytes += len(line) + 100; t.bytes > maxTimelineBytes {
			return outputError{errors.New("there is too much output to merge by time; add --tail or --since")}
		}
		t.lines = append(t.lines, timedLine{last, slices.Clone(line), print})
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
