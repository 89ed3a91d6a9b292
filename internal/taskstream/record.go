package taskstream

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"time"

	"mezzo/internal/liveness"
)

// Patience is how long a task or a command waits for a silent client.
const Patience = 2 * time.Minute

// ReconnectTimeout is how long a command waits for a client whose connection was closed or reset. It is short, because such a client
// has usually been killed. A client that lives notices the break too, and connects again at once.
const ReconnectTimeout = 15 * time.Second

// PatienceAfter returns how long both ends of a command's stream wait for the next connection, after the last one has ended with err.
func PatienceAfter(err error) time.Duration {
	if errors.Is(err, liveness.ErrSilent) {
		return Patience
	}
	return ReconnectTimeout
}

// Digest returns the public name of a stream's secret key. A submission has the digest, and only the client knows the key.
func Digest(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}

// Kind says what a record contains. A reader skips the kinds that it does not know.
type Kind byte

// The kinds of records.
const (
	Stdin  Kind = 0
	Stdout Kind = 1
	Stderr Kind = 2
	Resize Kind = 3 // the columns and the rows of the client's terminal, as two big-endian uint16
	Exit   Kind = 4 // a command's exit code, in one byte, after all of its output. It is missing if the agent has lost the code.
)

// MaxRecordBytes limits the data of one record.
const MaxRecordBytes = 32 << 10

// MaxUnreadInput is the argument of NewPipe for the end of a process: the window, and the one write by which a client may exceed it.
const MaxUnreadInput = Window + 2*MaxRecordBytes

// Record returns data as records of one kind, for Pipe.Write. Each has a byte for its kind, a big-endian uint16 for the length of its
// data, and the data.
func Record(kind Kind, data []byte) []byte {
	out := make([]byte, 0, len(data)+3*(1+len(data)/MaxRecordBytes))
	for len(data) > 0 {
		n := min(len(data), MaxRecordBytes)
		out = binary.BigEndian.AppendUint16(append(out, byte(kind)), uint16(n))
		out, data = append(out, data[:n]...), data[n:]
	}
	return out
}

// ReadRecords calls handle for each record in r, and returns nil at the end of r. The data are valid only during the call.
//
// Errors: those of r and of handle; io.ErrUnexpectedEOF if r ends within a record.
func ReadRecords(r io.Reader, handle func(Kind, []byte) error) error {
	var header [3]byte
	var data []byte
	for {
		if _, err := io.ReadFull(r, header[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		n := int(binary.BigEndian.Uint16(header[1:]))
		if n > cap(data) {
			data = make([]byte, n)
		}
		if _, err := io.ReadFull(r, data[:n]); err == io.EOF {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
		if err := handle(Kind(header[0]), data[:n]); err != nil {
			return err
		}
	}
}
