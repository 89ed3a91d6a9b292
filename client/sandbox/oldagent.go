package sandbox

// This file reads from agents of release 0.1.0. They send stdout and stderr in turns, know none of the parameters lines, since and
// bytes, and replace invalid UTF-8. Their events are not Ordered. Delete the file when such agents are no longer supported.

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"mezzo/api/web"
	"mezzo/client"
)

// heldRunBytes is about how much memory a heldRun takes without its data.
const heldRunBytes = 100

// sorter holds the earlier output, and then orders it by its times, which have whole milliseconds.
type sorter struct {
	held    []*heldRun
	bytes   int // the memory of held
	streams [2]struct {
		midLine bool     // the events so far do not end with a newline
		isOld   bool     // the latest line is before Log.Since
		latest  *heldRun // nil unless the latest line is in held
		order   int64    // the greatest time so far; sorting by it keeps the stream in order
	}
}

type heldRun struct {
	run
	order int64
}

// handleUnordered is Log.handle for an event with output.
func (l *Log) handleUnordered(ctx context.Context, e *web.LogEvent) (err error) {
	if e.Data, err = l.exactBytes(ctx, e); err != nil {
		return err
	}
	l.cursor = e.Cursor
	s := &l.sorter
	for _, x := range runsOf(e) {
		stream := &s.streams[x.stream]
		if !stream.midLine {
			stream.isOld, stream.latest = !x.at.IsZero() && x.at.Before(l.Since.Truncate(time.Millisecond)), nil
			stream.order = max(stream.order, x.at.UnixMilli())
		}
		stream.midLine = x.data[len(x.data)-1] != '\n'
		if stream.isOld {
			continue
		}
		if stream.latest == nil {
			stream.latest = &heldRun{run{stream: x.stream, at: x.at}, stream.order}
			s.held = append(s.held, stream.latest)
			s.bytes += heldRunBytes
		}
		stream.latest.data = append(stream.latest.data, x.data...)
		s.bytes += len(x.data)
	}
	room := cmp.Or(l.MaxSortedBytes, 256<<20)
	switch {
	case l.caughtUp, l.Tail == nil && s.bytes > room:
		return s.release(l)
	case s.bytes > room:
		s.keep(*l.Tail, room/2)
	}
	return nil
}

// keep sorts the runs, and drops the oldest output until at most so many lines and bytes of memory are left.
func (s *sorter) keep(lines int64, room int) {
	slices.SortStableFunc(s.held, func(a, b *heldRun) int { return cmp.Compare(a.order, b.order) })
	first := len(s.held)
	for s.bytes = 0; first > 0 && lines > 0; first-- {
		x := s.held[first-1]
		n := int64(bytes.Count(x.data[:len(x.data)-1], []byte{'\n'})) + 1
		if n > lines {
			x.data = x.data[afterLines(x.data, int(n-lines)):]
		}
		if s.bytes+heldRunBytes+len(x.data) > room {
			break
		}
		s.bytes += heldRunBytes + len(x.data)
		lines -= n
	}
	for i := range s.streams {
		if slices.Contains(s.held[:first], s.streams[i].latest) {
			s.streams[i].latest = nil
		}
	}
	s.held = slices.Delete(s.held, 0, first)
}

// release writes the lines that are held.
func (s *sorter) release(l *Log) error {
	most := int64(math.MaxInt64)
	if l.Tail != nil && !l.caughtUp {
		most = *l.Tail
	}
	s.keep(most, s.bytes)
	var runs []run
	for _, x := range s.held {
		runs = append(runs, x.run)
	}
	s.keep(0, 0)
	return l.write(runs)
}

// exactBytes returns the output of an event as the task wrote it. If the agent may have replaced a byte, it downloads that piece.
func (l *Log) exactBytes(ctx context.Context, e *web.LogEvent) ([]byte, error) {
	file, end := positionIn(e.Cursor, e.Stream)
	previous, start := positionIn(l.cursor, e.Stream)
	if previous != file || start >= end {
		start = 0
	}
	if !strings.ContainsRune(e.Text, utf8.RuneError) || end-start > int64(len(e.Text)) {
		return []byte(e.Text), nil
	}
	ctx, cancel := client.WithTimeout(ctx)
	defer cancel()
	body, err := l.open(ctx, url.Values{
		"framework": {l.Framework}, "task": {l.Task}, "download": {"1"}, "stream": {e.Stream},
		"cursor": {file + "_" + strconv.FormatInt(start, 10)},
	})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	exact, err := io.ReadAll(io.LimitReader(body, end-start))
	if string([]rune(string(exact))) != e.Text { // the file is gone
		return []byte(e.Text), err
	}
	return exact, nil
}

// positionIn returns the file and the offset of a stream in a cursor of 0.1.0: "FILE_OFFSET~FILE_OFFSET".
func positionIn(cursor, stream string) (file string, offset int64) {
	position, second, _ := strings.Cut(cursor, "~")
	if stream == "stderr" {
		position = second
	}
	file, number, _ := strings.Cut(position, "_")
	offset, _ = strconv.ParseInt(number, 10, 64) // 0 if it is malformed
	return file, max(offset, 0)
}
