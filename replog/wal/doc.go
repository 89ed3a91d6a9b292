// Package wal stores records on one disk so that they survive crashes. It is the write-ahead log
// below a replica of the replicated log, and does not know what the records mean.
//
//	w, found, err := wal.Open(cfg, wal.Deps{Fatal: …})
//	for r, err := range w.Records(found.First, found.Last) { … }                    // existing entries
//	w.Append([]wal.Record{{Kind: entry, Position: 7, Ballot: 3, Payload: p}}, true, done)
//	w.Truncate(5, done)                                                             // discard 1 to 4
//
// There are two sorts of records. An entry belongs to a position, and the last one written for a
// position wins. A state record is identified by its kind alone, and the last one of each kind is
// never truncated.
//
// # What is durable when
//
//  1. When Append reports success for a batch with sync, the batch and everything appended before
//     it survive any crash and loss of power.
//  2. A batch that was not acknowledged may survive a crash in full, in part or not at all. Each
//     record is atomic, and survives only if all records written before it do. A batch that
//     contains a state record survives in full or not at all, because the state may describe the
//     batch's entries. The log precedes such a batch with a record that gives its length.
//  3. Everything that Open reports is durable, even if the previous process died during a write.
//  4. After a write or a sync has failed, the log calls Deps.Fatal and fails all further appends
//     and reads. It does not retry, because the contents of the disk are unknown.
//  5. A full disk is noticed before anything of a batch is written. Only that batch fails, with
//     errs.Exhausted; the log stays open. Some room is reserved, so that the caller can still save
//     state and truncate.
//  6. A truncation is durable when it has freed a segment. After a crash before that, positions may
//     reappear.
//
// # Torn writes and corruption
//
// A crash in the middle of a write can leave any part of it on the disk: a torn write. It can only
// be at the end of the log, after everything that was acknowledged. Open removes it and reports
// how many bytes it removed.
//
// An unreadable record anywhere else is disk corruption. Open then fails with errs.Corrupt and
// the name of the file and the offset. It never skips a record. To tell the two apart, each record
// says up to which offset the segment was durable when the record was written: if a later, readable
// record shows that the bad offset was durable, it has been corrupted since.
//
// Damage to the end of the log leaves no such record. So a second file, the durable mark, also says how
// far the log was durable. If the last segment ends before that, Open keeps what is readable and sets
// Report.Lost. The durable mark is exact after a crash of the process. After a power failure it may be as
// old as the last SyncDurableMark, and damage to later records passes for a torn write. Lost is also set
// if the durable mark is unreadable, or if there is a torn write and no durable mark.
//
// # Files
//
// The log is a sequence of segments, files of the same size that are named by their number:
//
//	0000000000000007.seg         sealed: another segment follows
//	0000000000000008.seg         the last one, to which records are appended
//	0000000000000005.seg.spare   truncated, to be used again as segment 9
//	witness                      the durable mark: how far the log was durable, and its highest ballot
//	lock                         held by the process that writes
//
// A segment whose positions were all truncated or overwritten becomes a spare, beginning with the
// oldest. Writing to blocks that were written before is about twice as fast to sync, since only
// their content has to become durable. In a new file, the log writes zeros ahead of the records for
// the same reason. A batch is never split, and one that is larger than a segment gets a segment of
// its own size.
//
// # Format
//
// Numbers are little-endian, sizes are in bytes, checksums are CRC-32C. Records begin at multiples
// of 8.
//
//	segment   offset   0      magic 8 | version 4 | checksum 4 of the rest of the header
//	                  16      ensemble 16 | member 16 | sequence 8 | salt 8 | size 8 | base 8 | zeros 48
//	                 128      begin record | one record for each kind of state
//	                base      records … | seal record, if another segment follows | unused
//
//	record    offset   0      checksum 4 of the header | checksum 4 of the payload | payload length 4
//	                  12      kind 1 | zeros 3 | position 8 | ballot 8 | synced 8
//	                  40      payload | zeros up to a multiple of 8
//
//	witness   offset   0      checksum 4 | serial 8 | salt 8 | sequence 8 | end 8 | ballot 8 | lost 1
//	                 512      a second copy; the valid one with the higher serial counts
//
// The records before the offset "base" are the preamble. They repeat the data that must outlive older segments:
// the state, and the begin record, which gives the position below which everything is truncated.
//
// The field "synced" is the offset up to which the segment was durable when the record was written.
// It is 0 in the preamble.
//
// A record's checksum also covers its offset, the segment's sequence, and the salt, a random number
// chosen per directory. So the old contents of a reused file never parse as valid records.
//
// For example, this is a log with one record of state and three entries. The entry of position 1 at
// offset 216 was replaced by the one at 312 (from the package's Example):
//
//	0000000000000001.seg  128  kind 0xfc  begin  position 0 ballot 1 ""
//	0000000000000001.seg  168  kind 0x80         position 0 ballot 0 "ballot 1"
//	0000000000000001.seg  216  kind 0x01         position 1 ballot 1 "x"
//	0000000000000001.seg  264  kind 0x01         position 2 ballot 1 "y"
//	0000000000000001.seg  312  kind 0x01         position 1 ballot 2 "z"
//	0000000000000001.seg  360  kind 0xfc  begin  position 0 ballot 1 ""
//
// Close wrote the final begin record, to show the next Open that everything before it is durable.
//
// # Invariants
//
//  1. All segments but the last are sealed. A new segment is durable, with its preamble,
//     before the old one is sealed, and gets further records only when the seal is durable. So a
//     missing segment is always noticed.
//  2. A segment is durably marked obsolete before its file changes, and the file is durably
//     renamed before it is reused. A read that races with this is retried.
//  3. The last 64 KiB of a segment (an eighth of a small one) are for state only, and the last 1 KiB
//     for the seal and truncation. So on a full disk entries stop first, and space can be freed.
//
// # Limits
//
// A position that is never truncated keeps its segment and all later ones on disk. Where a file system
// copies on write or reserves no space, a full disk may be noticed late, and then it is fatal
// like any other failure. The log assumes that a crash while a sector is being rewritten does not
// damage the bytes that the write leaves unchanged.
//
// One goroutine, the writer, does all writing. Close stops it.
package wal
