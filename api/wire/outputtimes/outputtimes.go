// Package outputtimes is the format of the files that have the times of a container's output.
//
// The files stdout and stderr in a sandbox have exactly the container's bytes, so the times are in a second file for each stream,
// such as .stdout.times. That file is a list of marks, and is rotated by its own size. A mark is written before the output that
// it describes, so a reader that reads the output first finds its mark.
//
// The marks also give the order between the two streams. Several marks may have the same offset. The last of them has the time of the
// output, and the greatest of their times is its rank. The writer adds a mark whenever the stream changes, and each rank is greater than
// all earlier ones of both streams. The rank is usually the time, so one mark is enough. While the clock is behind an earlier rank,
// because it was set back, the writer puts a mark with the rank before the one with the time.
//
// The package imports nothing, because the logger must start before most other packages are initialized.
package outputtimes

// FileName returns the name of the file with the marks of a stream.
func FileName(stream string) string { return "." + stream + ".times" }

// TempName returns the temporary name that the rotation of a file uses. The writer creates the next file under it, which is still empty,
// exchanges the two names, and then renames the full file to NAME.1. So a file of this name that has content is older than NAME.
func TempName(name string) string { return "." + name + ".next" }

// CutName returns the name of an empty file that exists once rotation has deleted the beginning of a stream.
func CutName(stream string) string { return "." + stream + ".cut" }

// DroppedMode is the bit in the mode of an output file which says that output was lost instead of being written to that file. It is the
// sticky bit, which has no other meaning for a file. A full disk has no space for any other record of the loss.
const DroppedMode = 0o1000

// Mark gives the time of the output from an offset in a file up to the next mark for that file.
type Mark struct {
	Inode     uint64 // of the output file; its name changes in a rotation
	Offset    int64
	UnixNanos int64 // 0 if the time is unknown
}

// MarkBytes is the size of a stored Mark: its three fields, in little-endian order.
const MarkBytes = 24

// ParseMark returns the mark at the start of b, which has at least MarkBytes.
func ParseMark(b []byte) Mark {
	var fields [3]uint64
	for i := range MarkBytes {
		fields[i/8] |= uint64(b[i]) << (8 * (i % 8))
	}
	return Mark{Inode: fields[0], Offset: int64(fields[1]), UnixNanos: int64(fields[2])}
}

// Bytes is the inverse of ParseMark.
func (m Mark) Bytes() (b [MarkBytes]byte) {
	fields := [3]uint64{m.Inode, uint64(m.Offset), uint64(m.UnixNanos)}
	for i := range b {
		b[i] = byte(fields[i/8] >> (8 * (i % 8)))
	}
	return b
}
