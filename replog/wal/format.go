package wal

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"

	"mezzo/api/errs"
)

// Constants of the on-disk format, which doc.go describes. Changing one requires a new version.
const (
	version           = 1
	headerBytes       = 128
	recordHeaderBytes = 40 // header of a record, before its payload
	alignBytes        = 8  // records start at multiples of it
	blockBytes        = 4096
	minSegment        = 16 << 10 // room for the log's own records and a few others
	maxSegment        = 1 << 30

	// Kinds of the log's own records. Begin and seal records both say how far the log is truncated,
	// and reuse two fields for that: Position is the lowest position that is not truncated, and
	// Ballot is the sequence number of the oldest segment that is still needed.
	kindBegin = 0xfc
	kindSeal  = 0xfd // the segment ends here, another follows

	// kindAtomic starts an atomic batch. Its Position is the number of records that follow in the
	// batch.
	kindAtomic = 0xfb
)

// Kinds of records that callers can use, and limits of sizes in bytes.
const (
	FirstKind  = 0x01 // FirstKind to LastKind are entries: the last record of a position wins
	LastKind   = 0x7f
	FirstState = 0x80 // FirstState to LastState are state: the last record of a kind is kept for ever
	LastState  = 0xef
	MaxPayload = 64 << 20  // payload of an entry
	MaxState   = 64 << 10  // payload of a state record
	MaxBatch   = 256 << 20 // all records of an Append, with their headers
)

var (
	le            = binary.LittleEndian
	magic         = [8]byte([]byte("mezzolog"))
	castagnoli    = crc32.MakeTable(crc32.Castagnoli)
	internalNames = map[uint8]string{kindBegin: "begin", kindSeal: "seal", kindAtomic: "atomic"}
)

// ID identifies an ensemble or one of its members.
type ID [16]byte

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// Record is an entry or a state record, depending on its Kind. An entry is kept until its position
// is written again or truncated. A state record is kept until the next one of the same kind, and its
// Position means nothing to the log.
type Record struct {
	Kind     uint8
	Position uint64
	Ballot   uint64
	Payload  []byte
}

func isState(kind uint8) bool { return kind >= FirstState && kind <= LastState }
func isEntry(kind uint8) bool { return kind >= FirstKind && kind <= LastKind }

// header is the start of a segment, in the order of the format.
type header struct {
	Magic            [8]byte
	Version          uint32
	Sum              uint32 // checksum of the fields below
	Ensemble, Member ID
	Sequence         uint64 // 1 for the first segment; also the name of the file
	Salt             uint64 // random, the same in all segments of a directory
	Bytes            int64  // size of the file
	Base             int64  // end offset of the preamble: the begin and state records that follow the header
	_                [48]byte
}

// encode returns the header's bytes, with Magic, Version and Sum filled in.
func (h header) encode() []byte {
	h.Magic, h.Version = magic, version
	b, _ := binary.Append(nil, le, h) // can't fail: the size is fixed
	// Sum is at offset 12, and covers everything after it.
	le.PutUint32(b[12:], checksum(b[16:]))
	return b
}

// parseHeader decodes and validates a segment's header. b must contain the whole file.
func parseHeader(b []byte) (h header, err error) {
	size := int64(len(b))
	if _, err := binary.Decode(b, le, &h); err != nil || h.Magic != magic {
		return h, fmt.Errorf("header at offset 0 does not belong to a log: %w", errs.Corrupt)
	}
	switch {
	case h.Version != version:
		err = fmt.Errorf("format version is %d, this program knows %d: %w", h.Version, version, errs.Unsupported)
	case h.Sum != checksum(b[16:headerBytes]):
		err = fmt.Errorf("header at offset 0 does not match its checksum: %w", errs.Corrupt)
	case h.Bytes != size:
		err = fmt.Errorf("file has %d bytes, its header says %d: %w", size, h.Bytes, errs.Corrupt)
	case h.Base < headerBytes || h.Base > size || h.Base%alignBytes != 0 || size%blockBytes != 0:
		err = fmt.Errorf("header at offset 0 has base %d in %d bytes: %w", h.Base, size, errs.Corrupt)
	}
	return h, err
}

// seed returns the start value for the checksums of the segment's record headers. It guarantees that
// a record left over from an earlier use of the file has an invalid checksum. Two properties of a
// CRC ensure this: inputs that differ only within 32 consecutive bits, as sequence numbers do, give
// different seeds; and different seeds give different CRCs of the same bytes.
func (h header) seed() uint32 {
	return checksum(le.AppendUint64(le.AppendUint64(nil, h.Salt), h.Sequence))
}

// record is a Record with the other fields of its header.
type record struct {
	Record
	synced int64  // offset up to which the segment was durable when the record was written
	sum    uint32 // checksum of the payload
}

// slotBytes returns how many bytes a record with a payload of this length takes in a segment.
func slotBytes(payload int) int64 { return roundUp(recordHeaderBytes+int64(payload), alignBytes) }

// append appends the record to b, encoded for this offset of a segment.
func (r record) append(b []byte, seed uint32, offset int64) []byte {
	start := len(b)
	b = append(b, zeros[:recordHeaderBytes]...)
	h := b[start:]
	le.PutUint32(h[4:], r.sum)
	le.PutUint32(h[8:], uint32(len(r.Payload)))
	h[12] = r.Kind
	le.PutUint64(h[16:], r.Position)
	le.PutUint64(h[24:], r.Ballot)
	le.PutUint64(h[32:], uint64(r.synced))
	le.PutUint32(h, headerSum(h, seed, offset))
	b = append(b, r.Payload...)
	return append(b, zeros[:slotBytes(len(r.Payload))-recordHeaderBytes-int64(len(r.Payload))]...)
}

// parseRecord reads the record at the start of b, which is at this offset of a segment. It returns
// false if there is none. The payload is a part of b, and its checksum is not verified yet.
func parseRecord(b []byte, seed uint32, offset int64) (record, bool) {
	// Byte 12 is the kind, which is never 0. Bytes 13 to 15 are padding.
	if len(b) < recordHeaderBytes || b[12] == 0 || b[13]|b[14]|b[15] != 0 {
		return record{}, false
	}
	length, synced := int(le.Uint32(b[8:])), int64(le.Uint64(b[32:]))
	if slotBytes(length) > int64(len(b)) || synced < 0 || synced > offset || headerSum(b, seed, offset) != le.Uint32(b) {
		return record{}, false
	}
	r := Record{Kind: b[12], Position: le.Uint64(b[16:]), Ballot: le.Uint64(b[24:]), Payload: b[recordHeaderBytes:][:length:length]}
	return record{r, synced, le.Uint32(b[4:])}, true
}

// headerSum returns the checksum of a record's header. It covers the offset, so that a copy of the
// record elsewhere is not valid.
func headerSum(b []byte, seed uint32, offset int64) uint32 {
	sum := crc32.Update(seed, castagnoli, le.AppendUint64(nil, uint64(offset)))
	return crc32.Update(sum, castagnoli, b[4:recordHeaderBytes])
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

func roundUp(n, to int64) int64   { return (n + to - 1) / to * to }
func roundDown(n, to int64) int64 { return n / to * to }
