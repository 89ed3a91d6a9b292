// Package tasklog reads the output of a task from its sandbox as one log, in the order of its arrival.
//
// The output is in the files stdout and stderr, and each of them has a file of marks (see package outputtimes). A mark begins a span:
// output that arrived at one time. A Log merges the spans of both streams by their ranks:
//
//	stdout   |a\n      |b\nc\n            |e\n        spans with the ranks 10, 11 and 30
//	stderr                      |d\n                  a span with the rank 20
//	log       a\nb\nc\n          d\n       e\n        three pieces
//
// To find the last lines, or those since a time, a Log does the same merge backwards from the ends of the files. So the cost depends
// on what the caller asks for, and not on the size of the files.
//
// All four files are rotated: stdout becomes stdout.1, stdout.1 becomes stdout.2, and so on. A Log therefore keeps the files open
// that it has yet to read, and names its position by a file's identity instead of its name.
//
// The task can change its sandbox at will, so no content, size or number of files may be trusted. A task that does so can spoil the
// order and the times of its own log. The work of a Log is limited by constants, plus a multiple of the output that it returns.
package tasklog

import (
	"fmt"
	"math"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
	"mezzo/internal/tenantfs/files"
)

// All is the value of Options.Lines and Options.Bytes that sets no limit.
const All = math.MaxInt64

// Options says which output a Log returns.
type Options struct {
	Streams []string // the names of one or two files, such as "stdout"

	// The Log begins with the longest end of the earlier output that is within all these limits.
	Lines, Bytes int64
	Since        time.Time // may be zero
	// Raw makes Bytes count for each stream, and lets the Log begin within a line.
	Raw bool
	// Cursor is a result of Log.Cursor, or empty. It replaces the limits. If its file is gone, the Log begins with the oldest one.
	Cursor string
}

// Log reads the output of one task. It is not safe for concurrent use, and the caller must close it.
type Log struct {
	streams []*stream
	skipped bool   // output before the next piece is missing, and Next has not reported it yet
	buffer  []byte // has the data of the last piece; nil once all output is read, so a quiet Log keeps no buffer

	alone     *stream // the only stream that had output at the last check, or nil
	aloneFile file    // its current file at that check, with the size at that time
}

// Piece is output of one stream. It need not be whole lines.
type Piece struct {
	Stream  string
	Data    []byte        // valid until the next call of Next
	Times   []web.LogTime // of the lines in Data
	Skipped bool          // output before Data is missing
	// Overtaken means that rotation has deleted the file before that of Data while the Log had it open, or the file of Options.Cursor.
	// It may have deleted later ones too, so there may be a gap before Data.
	Overtaken bool
	// Cut means that the caller has asked for output before Data, which rotation had deleted before the Log was opened, or which is beyond
	// the reach of Options.Lines.
	Cut bool
}

// Open returns the Log of the sandbox at top. The files need not exist yet.
//
// Errors: errs.Invalid if the cursor is wrong, or the newest file of a stream is not a regular file.
func Open(top files.Place, o Options) (*Log, error) {
	positions := strings.Split(o.Cursor, "~")
	if o.Cursor != "" && len(positions) != len(o.Streams) {
		return nil, fmt.Errorf("the cursor is not from a log with these streams: %w", errs.Invalid)
	}
	l := &Log{}
	for i, name := range o.Streams {
		s := newStream(top, name)
		l.streams = append(l.streams, s)
		var err error
		if o.Cursor == "" {
			_, err = s.open("")
		} else {
			var lost bool
			lost, err = s.resume(positions[i])
			l.skipped = l.skipped || lost
			if lost && len(s.output.files) > 0 {
				s.output.files[0].overtaken = true
			}
		}
		if err != nil {
			l.Close()
			return nil, err
		}
	}
	switch {
	case o.Cursor != "":
	case o.Raw:
		for _, s := range l.streams {
			seekTail([]*stream{s}, o)
		}
	default:
		l.skipped = seekTail(l.streams, o)
	}
	return l, nil
}

// Cursor returns where the next piece begins.
func (l *Log) Cursor() string {
	var positions []string
	for _, s := range l.streams {
		positions = append(positions, s.position())
	}
	return strings.Join(positions, "~")
}

// Backlog returns how many bytes are known to be unread. After Open, that is the earlier output.
func (l *Log) Backlog() (bytes int64) {
	const most = math.MaxInt64 / (4 * maxFiles) // sparse files must not make the sum overflow
	for _, s := range l.streams {
		for _, f := range s.output.files {
			bytes += min(f.size, most)
		}
		bytes -= min(s.offset, most)
	}
	return max(bytes, 0)
}

// Next returns the next piece, whose Data is empty if there is no more output for now. If wholeRunes is true, a piece does not end
// within a UTF-8 character whose rest may yet arrive.
func (l *Log) Next(wholeRunes bool) (Piece, error) {
	ready, err := l.readyStreams(wholeRunes)
	if len(ready) == 0 || err != nil {
		l.buffer = nil
		return Piece{}, err
	}
	first, lastRank := ready[0], int64(math.MaxInt64)
	if len(ready) == 2 {
		second := ready[1]
		if second.stamp.rank < first.stamp.rank {
			first, second = second, first
		}
		lastRank = second.stamp.rank
	}
	p, err := first.read(&l.buffer, lastRank, wholeRunes)
	if len(p.Data) > 0 {
		p.Skipped, l.skipped = l.skipped, false
	}
	return p, err
}

// readyStreams returns the streams that have output.
//
// A stream without output may only be passed over if it was checked after the other one. Otherwise it could have got earlier output in
// between. So the first stream is checked again, unless it has output. Such a check searches for new files, which is costly. It need not
// be repeated while the other stream returns only output that it had before the check.
func (l *Log) readyStreams(wholeRunes bool) (ready []*stream, _ error) {
	if s := l.alone; s != nil && s.output.files[0] == l.aloneFile && l.aloneFile.size-s.offset >= utf8.UTFMax {
		s.applyMarks(s.offset)
		return []*stream{s}, nil
	}
	l.alone = nil
	for i := range 2*len(l.streams) - 1 {
		if i == len(l.streams) && (len(ready) != 1 || ready[0] == l.streams[0]) {
			break
		}
		s := l.streams[i%len(l.streams)]
		has, err := s.hasOutput(wholeRunes)
		if err != nil {
			return nil, err
		}
		if has {
			ready = append(ready, s)
		}
	}
	if len(ready) == 1 {
		l.alone, l.aloneFile = ready[0], ready[0].output.files[0]
	}
	return ready, nil
}

// Newest returns the newest file that l has found of each stream, or nil for a stream without a file. The Log still owns the files.
func (l *Log) Newest() []*os.File {
	newest := make([]*os.File, len(l.streams))
	for i, s := range l.streams {
		if n := len(s.output.files); n > 0 {
			newest[i] = s.output.files[n-1].File
		}
	}
	return newest
}

// Lost returns why the files that l is reading lack output at unknown places, or "". Pieces report what rotation has deleted.
func (l *Log) Lost() string {
	for _, s := range l.streams {
		if why := s.lost(); why != "" {
			return why
		}
	}
	return ""
}

// IsWhole reports whether the sandbox at top contains all that a task has written to a stream.
func IsWhole(top files.Place, name string) bool {
	l, err := Open(top, Options{Streams: []string{name}})
	if err != nil {
		return false
	}
	defer l.Close()
	return l.Lost() == "" && !l.streams[0].lacksBeginning()
}

// Close closes the files.
func (l *Log) Close() {
	l.alone = nil
	for _, s := range l.streams {
		s.output.drop(len(s.output.files))
		s.marks.drop(len(s.marks.files))
	}
}
