package tasklog

import (
	"bytes"
	"path"
	"slices"
	"strconv"
	"strings"

	"mezzo/api/outputtimes"
	"mezzo/api/web"
)

const (
	// maxMarks is the number of the newest marks that Times reads at most, and blockMarks how many it reads at once.
	maxMarks   = 64 << 10
	blockMarks = 1 << 10
	// maxTimes limits the times of one chunk. The lines after them have an unknown time.
	maxTimes = 8 << 10
)

// Times returns the times of the lines in chunk, which must be the last result of r.Next. A line's time is unknown if its mark has
// no time, can't be read, or is not among the newest ones.
func (r *Reader) Times(chunk []byte) (times []web.LogTime) {
	offset := r.offset - int64(len(chunk))
	marks := r.marksOf(offset)
	var number int
	var millis, previous int64
	for line := range bytes.Lines(chunk) {
		for ; len(marks) > 0 && marks[0].Offset <= offset; marks = marks[1:] {
			millis = max(0, marks[0].UnixNanos/1e6)
		}
		if millis != previous && len(times) == maxTimes {
			return append(times, web.LogTime{Line: number})
		}
		if millis != previous {
			times = append(times, web.LogTime{Line: number, UnixMillis: millis})
			previous = millis
		}
		number++
		offset += int64(len(line))
	}
	return times
}

// marksOf returns the marks of r's current file, from the one that covers offset on. It searches backwards, because older marks
// with the same inode may be those of a deleted file.
func (r *Reader) marksOf(offset int64) []outputtimes.Mark {
	number, _, _ := strings.Cut(r.queue[0].id, "-")
	inode, _ := strconv.ParseUint(number, 16, 64) // without an inode, no mark matches
	all := &Reader{place: r.place}
	all.place.Rel = path.Join(path.Dir(r.place.Rel), outputtimes.FileName(path.Base(r.place.Rel)))
	all.queue, _, _ = all.openUntil("") // without files, the times are unknown
	defer all.Close()

	var marks []outputtimes.Mark
	block, left := make([]byte, blockMarks*outputtimes.MarkBytes), int64(maxMarks)
search:
	for _, f := range slices.Backward(all.queue) {
		for end := f.size / outputtimes.MarkBytes; end > 0 && left > 0; {
			n := min(end, left, blockMarks)
			end -= n
			left -= n
			if _, err := f.ReadAt(block[:n*outputtimes.MarkBytes], end*outputtimes.MarkBytes); err != nil {
				break search
			}
			for i := n - 1; i >= 0; i-- {
				if m := outputtimes.ParseMark(block[i*outputtimes.MarkBytes:]); m.Inode == inode && m.Offset < r.offset {
					marks = append(marks, m)
					if m.Offset <= offset {
						break search
					}
				}
			}
		}
	}
	slices.Reverse(marks)
	return marks
}
