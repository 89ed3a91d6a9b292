package kopiarepo

import (
	"context"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"strconv"

	"github.com/kopia/kopia/repo/content"
	"github.com/kopia/kopia/repo/object"
)

// In kopia, an object is one chunk, or an index of chunks in JSON, which is an object itself. A directory is an object in
// JSON too. kopia's own code needs the bytes of each chunk to write an index, and has a whole directory in memory. The
// code here writes and reads the same format as a stream.

// maxPieces limits the chunks of one object.
const maxPieces = 1 << 20

// ChunkBytes returns the size of a file's chunks. Databases change single pages in place, so small chunks at fixed
// offsets send the least. Larger chunks keep the index of a huge file within maxPieces.
func ChunkBytes(fileBytes int64) int64 {
	switch {
	case fileBytes <= 4<<30:
		return 64 << 10
	case fileBytes <= 256<<30:
		return 1 << 20
	}
	return 4 << 20
}

// MaxFileBytes limits the size of a file.
const MaxFileBytes = maxPieces * (4 << 20)

// Piece is a chunk at its place in an object.
type Piece struct {
	Key    Key
	Length int32
}

// putIndex returns the ID of the object that consists of some pieces.
func (u *Uploader) putIndex(ctx context.Context, pieces []Piece) (object.ID, error) {
	if len(pieces) == 1 {
		return object.DirectObjectID(pieces[0].Key.id()), nil
	}
	w := textWriter{to: u, kind: pieces[0].Key[0]}
	if w.kind == dataChunk {
		w.kind = indexChunk
	}
	line := []byte(`{"stream":"kopia:indirect","entries":[`)
	start := int64(0)
	for i, p := range pieces {
		line = strconv.AppendInt(append(line, `{"s":`...), start, 10)
		line = strconv.AppendInt(append(line, `,"l":`...), int64(p.Length), 10)
		line = append(p.Key.id().Append(append(line, `,"o":"`...)), `"}`...)
		if err := w.add(ctx, line, i%1024 == 1023); err != nil {
			return object.EmptyID, err
		}
		line = append(line[:0], ',')
		start += int64(p.Length)
	}
	id, err := w.end(ctx, []byte("]}\n"))
	if err != nil {
		return object.EmptyID, err
	}
	return object.ParseID("I" + id.String())
}

// textWriter writes an object that is a list. It cuts chunks between the list's elements, so that a change of one
// element leaves the other chunks as they are.
type textWriter struct {
	to      *Uploader
	kind    byte
	pending []byte
	pieces  []Piece
	size    int64 // of pieces
}

// endsChunk selects one name in 256.
func endsChunk(name string) bool { return crc32.ChecksumIEEE([]byte(name))%256 == 0 }

func (w *textWriter) add(ctx context.Context, text []byte, cut bool) error {
	w.pending = append(w.pending, text...)
	if len(w.pending) < 128<<10 && (!cut || len(w.pending) < 4<<10) {
		return nil
	}
	return w.cut(ctx)
}

func (w *textWriter) cut(ctx context.Context) error {
	data := w.pending
	k := w.to.hash(w.kind, data)
	w.pieces = append(w.pieces, Piece{k, int32(len(data))})
	w.size += int64(len(data))
	w.pending = data[:0]
	return w.to.Put(ctx, k, data)
}

// end adds the last text, and returns the object's ID.
func (w *textWriter) end(ctx context.Context, text []byte) (object.ID, error) {
	w.pending = append(w.pending, text...)
	if len(w.pending) > 0 || len(w.pieces) == 0 {
		if err := w.cut(ctx); err != nil {
			return object.EmptyID, err
		}
	}
	return w.to.putIndex(ctx, w.pieces)
}

// reader reads objects. It trusts nothing in them, because a team may have its repository's key.
type reader struct {
	*session
	used func(content.ID) error // is called for each chunk that the reader gets; may be nil
}

// pieces returns the chunks of an object. The length of a single chunk is not known, and is -1.
func (r reader) pieces(ctx context.Context, id object.ID) ([]Piece, error) {
	const maxLevels = 4
	direct := id
	for range maxLevels {
		if inner, ok := direct.IndexObjectID(); ok {
			direct = inner
		}
	}
	k, err := directKey(direct)
	if err != nil {
		return nil, err
	}
	index, ok := id.IndexObjectID()
	if !ok {
		return []Piece{{k, -1}}, nil
	}
	list, err := r.openList(ctx, index)
	if err != nil {
		return nil, err
	}
	var pieces []Piece
	for end := int64(0); ; {
		var e object.IndirectObjectEntry
		if more, err := list.next(&e); !more {
			return pieces, err
		}
		if e.Start != end || e.Length <= 0 || e.Length > maxChunkBytes || len(pieces) == maxPieces {
			return nil, malformed("an object has a chunk of %d bytes at %d", e.Length, e.Start)
		}
		k, err := directKey(e.Object)
		if err != nil {
			return nil, err
		}
		pieces = append(pieces, Piece{k, int32(e.Length)})
		end += e.Length
	}
}

func directKey(id object.ID) (Key, error) {
	chunk, compressed, ok := id.ContentID()
	if !ok || compressed || len(chunk.Hash()) != HashBytes {
		return Key{}, malformed("the object %q has an unknown form", id)
	}
	return keyOf(chunk), nil
}

// filePieces is like pieces for a file, whose size is known.
func (r reader) filePieces(ctx context.Context, id object.ID, size int64) ([]Piece, error) {
	pieces, err := r.pieces(ctx, id)
	if err != nil {
		return nil, err
	}
	if len(pieces) == 1 && pieces[0].Length < 0 {
		pieces[0].Length = int32(min(size, maxChunkBytes))
	}
	sum := int64(0)
	for _, p := range pieces {
		sum += int64(p.Length)
	}
	if sum != size {
		return nil, malformed("a file of %d bytes has chunks of %d bytes", size, sum)
	}
	return pieces, nil
}

// Piece returns the bytes of a piece.
func (r reader) Piece(ctx context.Context, p Piece) ([]byte, error) {
	if r.used != nil {
		if err := r.used(p.Key.id()); err != nil {
			return nil, err
		}
	}
	data, err := r.get(ctx, p.Key.id())
	if err == nil && p.Length >= 0 && len(data) != int(p.Length) {
		return nil, malformed("a chunk has %d bytes, and not %d", len(data), p.Length)
	}
	return data, err
}

// maxElementBytes limits one value in JSON. The attributes of a file are the longest.
const maxElementBytes = 2 << 20

// values reads the JSON values of an object.
type values struct {
	ctx     context.Context
	from    reader
	pieces  []Piece // those that are not read yet
	data    []byte  // the rest of the current piece
	allowed int     // how many more bytes the current value may have
	failed  error   // of the repository, as opposed to the decoder
	decoder *json.Decoder
}

func (r reader) openValues(ctx context.Context, id object.ID) (*values, error) {
	pieces, err := r.pieces(ctx, id)
	v := &values{ctx: ctx, from: r, pieces: pieces, allowed: maxElementBytes}
	v.decoder = json.NewDecoder(v)
	return v, err
}

// openList reads an object up to its list "entries".
func (r reader) openList(ctx context.Context, id object.ID) (*values, error) {
	v, err := r.openValues(ctx, id)
	if err != nil {
		return nil, err
	}
	for previous := json.Token(nil); ; {
		token, err := v.decoder.Token()
		if err != nil {
			return nil, v.explain(err)
		}
		if previous == "entries" && token == json.Delim('[') {
			return v, nil
		}
		if previous == "entries" && token == nil { // kopia's empty directory
			v.decoder = nil
			return v, nil
		}
		previous = token
	}
}

// Read implements io.Reader for v.decoder.
func (v *values) Read(buf []byte) (int, error) {
	for len(v.data) == 0 && v.failed == nil {
		if len(v.pieces) == 0 {
			return 0, io.EOF
		}
		v.data, v.failed = v.from.Piece(v.ctx, v.pieces[0])
		v.pieces = v.pieces[1:]
	}
	if v.allowed <= 0 {
		v.failed = malformed("an entry is too long")
	}
	if v.failed != nil {
		return 0, v.failed
	}
	n := copy(buf, v.data[:min(len(v.data), v.allowed)])
	v.data = v.data[n:]
	v.allowed -= n
	return n, nil
}

// next decodes the next value. At the end, it reads the object's remaining chunks, so that each has been checked.
func (v *values) next(into any) (more bool, err error) {
	if err := v.ctx.Err(); err != nil {
		return false, context.Cause(v.ctx)
	}
	v.allowed = maxElementBytes
	if v.decoder != nil && v.decoder.More() {
		err := v.decoder.Decode(into)
		return err == nil, v.explain(err)
	}
	_, err = io.Copy(io.Discard, v)
	return false, v.explain(err)
}

func (v *values) explain(err error) error {
	if err == nil || v.failed != nil {
		return v.failed
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return malformed("%.200s", err.Error())
}
