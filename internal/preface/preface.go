// Package preface tells the cluster's own gRPC connections from all others on the same
// port, by their first bytes.
//
// Problem: agents, replicas of the log, frameworks and browsers share the master's port.
// gRPC's own server costs fewer goroutines and less memory for each agent than net/http's,
// but serves nothing else, and a client of the plain API may speak HTTP/2 too.
//
// Idea: an HTTP/2 client begins with fixed bytes and its settings. Mark sets SETTINGS_MAX_HEADER_LIST_SIZE
// to a value that no other client uses, and that is harmless to other servers. A connection without the
// mark is still served, by net/http.
//
//	PRI * HTTP/2.0 SM   SETTINGS  max header list = 1 MiB + 21 → Agent
//	PRI * HTTP/2.0 SM   SETTINGS  …                            → Other
//	GET /state HTTP/1.1                                        → Other
package preface

import (
	"encoding/binary"
	"io"
	"slices"

	"google.golang.org/grpc"
)

// Kind says what a connection is for.
type Kind uint32

// Kinds of connections.
const (
	Other   Kind = iota // HTTP of any version, and gRPC of clients without a mark
	Agent               // an agent's link to its master
	Replica             // a replica of the log to another
)

// mark is added to a Kind to make the value of the setting.
const mark = 1<<20 + 20

// Setting returns the value of SETTINGS_MAX_HEADER_LIST_SIZE that identifies k.
func Setting(k Kind) uint32 { return mark + uint32(k) }

// Mark returns the option with which a gRPC client sends that setting.
func Mark(k Kind) grpc.DialOption { return grpc.WithMaxHeaderListSize(Setting(k)) }

// Sources: RFC 9113, sections 3.4, 4.1 and 6.5.
const (
	magic             = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeaderBytes  = 9
	settingsFrame     = 4 // a type of frames
	settingBytes      = 6
	maxHeaderListSize = 6 // an id of settings
)

// maxHeadBytes bounds what is read. No client has more settings than fit.
const maxHeadBytes = 256

// Read reads the beginning of a connection until its kind is known. It returns what it
// read, which is the server's to read again.
func Read(r io.Reader) (k Kind, head []byte, err error) {
	head = make([]byte, 0, maxHeadBytes)
	for {
		n, err := r.Read(head[len(head):cap(head)])
		head = head[:len(head)+n]
		if k, known := kindOf(head); known || err != nil {
			return k, head, err
		}
	}
}

// kindOf returns the kind of a connection that begins with head, and whether that is
// enough to know it.
func kindOf(head []byte) (k Kind, known bool) {
	n := min(len(head), len(magic))
	if string(head[:n]) != magic[:n] {
		return Other, true
	}
	frame := head[n:]
	if len(frame) < frameHeaderBytes {
		return Other, false
	}
	length := int(binary.BigEndian.Uint32(append([]byte{0}, frame[:3]...)))
	if frame[3] != settingsFrame || len(magic)+frameHeaderBytes+length > maxHeadBytes {
		return Other, true
	}
	if frame = frame[frameHeaderBytes:]; len(frame) < length {
		return Other, false
	}
	for s := range slices.Chunk(frame[:length], settingBytes) {
		if len(s) == settingBytes && binary.BigEndian.Uint16(s) == maxHeaderListSize {
			if k := Kind(binary.BigEndian.Uint32(s[2:]) - mark); k == Agent || k == Replica {
				return k, true
			}
		}
	}
	return Other, true
}
