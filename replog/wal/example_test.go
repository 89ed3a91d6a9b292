package wal_test

import (
	"fmt"
	"log"

	"mezzo/replog/wal"
	"mezzo/replog/wal/waltest"
)

// This example prints the contents of a segment file after a few appends. Position 1 is written
// twice, and the second record wins.
//
// The log itself writes the "begin" records, here at the start of the segment and on Close. They
// store the truncation point, and their ballot field is reused for the number of the oldest segment
// that is still needed.
func Example() {
	disk := waltest.New() // a simulated disk; with a nil Deps.FS, the log uses the directory Config.Dir
	w, _, err := wal.Open(wal.Config{Ensemble: wal.ID{1}}, wal.Deps{FS: disk, Fatal: func(err error) { log.Fatal(err) }})
	if err != nil {
		log.Fatal(err)
	}
	// The caller picks its record kinds from two ranges. A state record replaces the previous one of
	// its kind, and an entry replaces the previous one at its position.
	const vote, entry = wal.FirstState, wal.FirstKind
	durable := make(chan error)
	for _, batch := range [][]wal.Record{
		{{Kind: vote, Payload: []byte("ballot 1")}},
		{{Kind: entry, Position: 1, Ballot: 1, Payload: []byte("x")}, {Kind: entry, Position: 2, Ballot: 1, Payload: []byte("y")}},
		{{Kind: entry, Position: 1, Ballot: 2, Payload: []byte("z")}},
	} {
		if err := w.Append(batch, true /* sync */, func(err error) { durable <- err }); err != nil {
			log.Fatal(err)
		}
		if err := <-durable; err != nil {
			log.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		log.Fatal(err)
	}
	report, err := wal.Dump(disk, func(i wal.Item) {
		fmt.Printf("%s %4d  kind %#02x  %-5s  position %d ballot %d %q\n",
			i.File, i.Offset, i.Kind, i.Name, i.Position, i.Ballot, i.Payload)
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(report.Positions, "positions, ending at offset", report.Segments[0].End)
	// Output:
	// 0000000000000001.seg  128  kind 0xfc  begin  position 0 ballot 1 ""
	// 0000000000000001.seg  168  kind 0x80         position 0 ballot 0 "ballot 1"
	// 0000000000000001.seg  216  kind 0x01         position 1 ballot 1 "x"
	// 0000000000000001.seg  264  kind 0x01         position 2 ballot 1 "y"
	// 0000000000000001.seg  312  kind 0x01         position 1 ballot 2 "z"
	// 0000000000000001.seg  360  kind 0xfc  begin  position 0 ballot 1 ""
	// 2 positions, ending at offset 400
}
