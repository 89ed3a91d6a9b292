package tasklog

import (
	"bytes"
	"math"
	"time"

	"mezzo/api/wire/outputtimes"
)

const (
	// maxCountedBytes limits the output in which a Log counts lines. A longer tail reports a gap.
	maxCountedBytes = 256 << 20
	// maxSkippedBytes is how far a Log looks for the start of a line. It begins within a longer line.
	maxSkippedBytes = 4 << 10
	// blockBytes is how much output a walker reads at once.
	blockBytes = 16 << 10
)

// span is a range of an output file that has one stamp.
type span struct {
	file       int // its index in stream.output.files
	start, end int64
	stamp      stamp
	marked     bool // the span has a mark, or a mark precedes it

	// The marks of later spans begin here. markFile is an index in stream.marks.files.
	markFile   int
	markOffset int64
}

// walker visits the spans of a stream that was just opened, from the last to the first. It goes backwards because inodes are used
// again: the marks of a deleted file may have the inode of a current one, but they precede all marks of that.
type walker struct {
	*stream
	span span // the current one; at first it is empty, at the end of the output

	// The next mark ends at markOffset in the file markFile. block has the marks before that offset that were read already.
	markFile   int
	markOffset int64
	block      []byte
	marksLeft  int // how many more marks the walker may read

	// data caches the output from dataOffset in the file dataFile.
	data       []byte
	dataFile   int
	dataOffset int64
}

func newWalker(s *stream) *walker {
	w := &walker{stream: s, marksLeft: maxMarks}
	if n := len(s.output.files); n > 0 {
		w.span = span{file: n - 1, start: s.output.files[n-1].size, end: s.output.files[n-1].size}
	}
	if n := len(s.marks.files); n > 0 {
		w.markFile, w.markOffset = n-1, wholeMarks(s.marks.files[n-1].size)
	}
	return w
}

func wholeMarks(size int64) int64 { return size - size%outputtimes.MarkBytes }

// peekMark returns the next mark. ok is false if there is none, or it can't be read.
func (w *walker) peekMark() (m outputtimes.Mark, ok bool) {
	for w.markOffset == 0 && w.markFile > 0 {
		w.markFile--
		w.markOffset = wholeMarks(w.marks.files[w.markFile].size)
	}
	if w.markOffset == 0 || w.marksLeft <= 0 {
		return m, false
	}
	if len(w.block) == 0 {
		n := min(w.markOffset, blockMarks*outputtimes.MarkBytes)
		if int64(cap(w.block)) < n {
			w.block = make([]byte, n)
		}
		w.block = w.block[:n]
		if _, err := w.marks.files[w.markFile].ReadAt(w.block, w.markOffset-n); err != nil {
			w.marksLeft = 0
			return m, false
		}
	}
	return outputtimes.ParseMark(w.block[len(w.block)-outputtimes.MarkBytes:]), true
}

// passMark passes the mark that peekMark has returned.
func (w *walker) passMark() {
	w.block = w.block[:len(w.block)-outputtimes.MarkBytes]
	w.markOffset -= outputtimes.MarkBytes
	w.marksLeft--
}

// back moves to the previous span, and reports whether there is one. If not, w.span is at the start of the output.
func (w *walker) back() bool {
	file, end := w.span.file, w.span.start
	for end == 0 && file > 0 {
		file--
		end = w.output.files[file].size
	}
	if end == 0 {
		w.span.file = 0
		return false
	}
	for {
		m, ok := w.peekMark()
		w.span = span{file: file, end: end, marked: ok, markFile: w.markFile, markOffset: w.markOffset}
		if !ok {
			return true
		}
		switch i := w.output.index(m.Inode, file+1); {
		case i >= 0 && i < file: // the rest of this file has no mark
			return true
		case i == file && m.Offset >= 0 && m.Offset < end:
			w.span.start, w.span.stamp.unixNanos = m.Offset, m.UnixNanos
			for other := m; ok && other.Inode == m.Inode && other.Offset == m.Offset; other, ok = w.peekMark() {
				w.span.stamp.rank = max(w.span.stamp.rank, other.UnixNanos)
				w.passMark()
			}
			return true
		}
		w.passMark() // it is for output that is gone, or not written yet
	}
}

// rank returns the place of the current span in the backward merge. Output before the first mark is the oldest. Any other span without
// a rank is visited at once, so that it does not hold up the spans before it.
func (w *walker) rank() int64 {
	if w.span.marked && w.span.stamp.rank == 0 {
		return math.MaxInt64
	}
	return w.span.stamp.rank
}

// before returns some output that ends at an offset in a file. It is empty at the start of the stream, and if it can't be read.
func (w *walker) before(file int, offset int64) []byte {
	for offset == 0 && file > 0 {
		file--
		offset = w.output.files[file].size
	}
	if file != w.dataFile || offset <= w.dataOffset || offset > w.dataOffset+int64(len(w.data)) {
		if w.data == nil {
			w.data = make([]byte, blockBytes)
		}
		w.dataFile, w.dataOffset, w.data = file, max(0, offset-blockBytes), w.data[:min(offset, blockBytes)]
		if _, err := w.output.files[file].ReadAt(w.data, w.dataOffset); err != nil {
			w.data = w.data[:0]
			return nil
		}
	}
	return w.data[:offset-w.dataOffset]
}

// startsLine reports whether a line starts at an offset in a file.
func (w *walker) startsLine(file int, offset int64) bool {
	b := w.before(file, offset)
	return len(b) == 0 || b[len(b)-1] == '\n'
}

// countLines subtracts from *lines the lines that end in the current span, from its end back to from. If that leaves none, it stops,
// and returns the offset of that line's last byte. Otherwise it returns from. isLast means that no output of the stream follows the span,
// so a line without a newline ends there too.
func (w *walker) countLines(from int64, lines *int64, isLast bool) int64 {
	if isLast && !w.startsLine(w.span.file, w.span.end) {
		if *lines--; *lines == 0 {
			return w.span.end - 1
		}
	}
	return w.findNewline(from, lines)
}

// findNewline subtracts from *count the newlines in the current span, from its end back to from. If that leaves none, it stops, and
// returns the offset of that newline. Otherwise it returns from.
func (w *walker) findNewline(from int64, count *int64) int64 {
	for end := w.span.end; end > from; {
		b := w.before(w.span.file, end)
		if b = b[max(0, int64(len(b))-(end-from)):]; len(b) == 0 {
			break
		}
		end -= int64(len(b))
		if n := int64(bytes.Count(b, []byte{'\n'})); n < *count {
			*count -= n
			continue
		}
		for ; *count > 0; *count-- {
			b = b[:bytes.LastIndexByte(b, '\n')]
		}
		return end + int64(len(b))
	}
	return from
}

// nextLine returns the start of the first line at or after an offset in a file, or else the offset.
func (w *walker) nextLine(file int, offset int64) int64 {
	if w.startsLine(file, offset) {
		return offset
	}
	buf := make([]byte, maxSkippedBytes)
	n, _ := w.output.files[file].ReadAt(buf, offset) // stream.read reports the error
	return offset + int64(bytes.IndexByte(buf[:n], '\n')+1)
}

// tail is the end of one stream that a Log begins with. It grows backwards. Its walker's span is the output just before it.
type tail struct {
	*walker
	more   bool  // there is output before the tail
	first  span  // the tail begins in this span, or at its end
	offset int64 // where the tail begins
	bytes  int64 // the length of the tail
}

// mayGrow reports whether there is output before t that is not older than since.
func (t *tail) mayGrow(since time.Time) bool {
	at := t.span.stamp.unixNanos
	return t.more && (at <= 0 || !time.Unix(0, at).Before(since))
}

// grow adds the walker's span from an offset on, and returns how many bytes that is.
func (t *tail) grow(from int64) int64 {
	added := t.span.end - from
	t.first, t.offset, t.span.end = t.span, from, from
	t.bytes += added
	t.more = from > t.span.start || t.back()
	return added
}

// seekTail moves streams that were just opened to where o lets them begin, and reports whether that leaves out any output.
//
// A line counts where it ends. So if one stream interrupts a line of the other, the interrupted line is the later one.
func seekTail(streams []*stream, o Options) (skipped bool) {
	var tails []*tail
	for _, s := range streams {
		t := &tail{walker: newWalker(s)}
		t.more = t.back()
		t.first, t.offset = t.span, t.span.end
		tails = append(tails, t)
	}
	lines, room := o.Lines, o.Bytes
	if lines != All {
		room = min(room, maxCountedBytes)
	}
	for lines > 0 && room > 0 {
		var latest *tail
		for _, t := range tails {
			if t.mayGrow(o.Since) && (latest == nil || t.rank() >= latest.rank()) {
				latest = t
			}
		}
		if latest == nil {
			break
		}
		from := max(latest.span.start, latest.span.end-room)
		if lines != All {
			from = latest.countLines(from, &lines, latest.bytes == 0 /* isLast */)
		}
		room -= latest.grow(from)
	}
	for _, t := range tails { // The first line of each tail was counted, so add its beginning.
		for lines == 0 && room > 0 && t.bytes > 0 && t.mayGrow(o.Since) && !t.startsLine(t.first.file, t.offset) {
			missing := int64(1)
			newline := t.findNewline(max(t.span.start, t.span.end-room), &missing)
			room -= t.grow(newline + 1 - missing)
		}
	}
	tooLong := room == 0 && o.Lines != All && o.Bytes > maxCountedBytes
	for _, t := range tails {
		if t.more && !o.Raw {
			t.offset = t.nextLine(t.first.file, t.offset)
		}
		skipped = skipped || t.more
		t.cut = t.more && tooLong && t.bytes > 0 || !t.more && t.lacksBeginning()
		if !t.more && !t.cut && t.marksLeft <= 0 { // No file was deleted, so even the marks that the walker has not reached are valid.
			t.first = span{}
		}
		t.seek(t.first, t.offset)
	}
	return skipped
}
