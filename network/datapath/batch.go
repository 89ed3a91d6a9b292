package datapath

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"mezzo/network/wiring"
)

// This file frames nftables transactions. The Conn of google/nftables can't be used for that: it sends no
// table flags, silently loses elements beyond 64 KB in a message, and asks for so many acknowledgements that
// a large transaction overflows its socket and looks failed although it was applied.

const tableName = "mezzo"

// elementsPerMessage keeps a list of elements well below the 64 KB that a netlink attribute can have.
const elementsPerMessage = 512

// attribute encodes a netlink attribute.
func attribute(kind uint16, data ...[]byte) []byte {
	size := unix.SizeofNlAttr
	for _, d := range data {
		size += len(d)
	}
	b := make([]byte, 0, size+3)
	b = binary.NativeEndian.AppendUint16(b, uint16(size))
	b = binary.NativeEndian.AppendUint16(b, kind)
	for _, d := range data {
		b = append(b, d...)
	}
	return b[:(size+3)&^3]
}

func nested(kind uint16, data ...[]byte) []byte { return attribute(kind|unix.NLA_F_NESTED, data...) }
func text(kind uint16, s string) []byte         { return attribute(kind, []byte(s), []byte{0}) }
func number(kind uint16, n uint32) []byte {
	return attribute(kind, binary.BigEndian.AppendUint32(nil, n))
}

// inTable names our table. That is attribute 1 in all kinds of messages.
func inTable() []byte { return text(unix.NFTA_TABLE_NAME, tableName) }

// message is a request about our table.
type message struct {
	kind  uint16 // NFT_MSG_…
	flags uint16
	what  string // for errors
	body  []byte
}

func newMessage(kind, flags uint16, what string, attributes ...[]byte) message {
	return message{kind, flags, what, append(inTable(), slices.Concat(attributes...)...)}
}

// elementMessages returns the messages of a kind for elements of any sets.
func elementMessages(kind uint16, elements []wiring.Element) (out []message) {
	bySet := map[wiring.Set][][]byte{}
	for _, e := range elements {
		fields := nested(unix.NFTA_SET_ELEM_KEY, attribute(unix.NFTA_DATA_VALUE, []byte(e.Key)))
		if e.Value != "" {
			fields = append(fields, nested(unix.NFTA_SET_ELEM_DATA, attribute(unix.NFTA_DATA_VALUE, []byte(e.Value)))...)
		}
		bySet[e.Set] = append(bySet[e.Set], nested(unix.NFTA_LIST_ELEM, fields))
	}
	for set, all := range bySet {
		for part := range slices.Chunk(all, elementsPerMessage) {
			out = append(out, newMessage(kind, 0, "elements of "+string(set),
				text(unix.NFTA_SET_ELEM_LIST_SET, string(set)), nested(unix.NFTA_SET_ELEM_LIST_ELEMENTS, part...)))
		}
	}
	return out
}

// netfilterSocket is a netlink socket for nftables. It is kept open, because closing one waits for the
// kernel's clean-up, and because it owns the table.
type netfilterSocket struct {
	fd     int
	portID uint32 // identifies this socket in the kernel's notifications
	room   int    // bytes that one send may have
	answer []byte
}

func openNetfilter(groups uint32) (*netfilterSocket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	err = errors.Join(unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}),
		unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_CAP_ACK, 1)) // errors don't repeat the request
	name, nameErr := unix.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &netfilterSocket{fd: fd, portID: name.(*unix.SockaddrNetlink).Pid, room: 64 << 10, answer: make([]byte, 8<<10)}, nil
}

func (s *netfilterSocket) close() error { return unix.Close(s.fd) }

func appendFrame(b []byte, kind, flags uint16, sequence int, header [4]byte, body []byte) []byte {
	b = binary.NativeEndian.AppendUint32(b, uint32(unix.NLMSG_HDRLEN+len(header)+len(body)))
	b = binary.NativeEndian.AppendUint16(b, kind)
	b = binary.NativeEndian.AppendUint16(b, flags|unix.NLM_F_REQUEST)
	b = binary.NativeEndian.AppendUint32(b, uint32(sequence))
	b = binary.NativeEndian.AppendUint32(b, 0)
	return append(append(b, header[:]...), body...)
}

// appendMessages numbers the messages from 1, and asks for an acknowledgement of the last.
func appendMessages(b []byte, messages []message) []byte {
	for i, m := range messages {
		if i == len(messages)-1 {
			m.flags |= unix.NLM_F_ACK
		}
		b = appendFrame(b, unix.NFNL_SUBSYS_NFTABLES<<8|m.kind, m.flags, i+1, [4]byte{unix.NFPROTO_INET}, m.body)
	}
	return b
}

// commit applies all messages, or none.
func (s *netfilterSocket) commit(messages []message) error {
	if len(messages) == 0 {
		return nil
	}
	return s.exchange(transaction(messages), messages)
}

// awaitOthers returns when no earlier transaction of another program still runs. The kernel runs one transaction at a time, and
// does not answer an empty one.
func (s *netfilterSocket) awaitOthers() error {
	return os.NewSyscallError("sendto", unix.Sendto(s.fd, transaction(nil), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}))
}

func transaction(messages []message) []byte {
	subsystem := [4]byte{3: unix.NFNL_SUBSYS_NFTABLES}
	b := appendFrame(nil, unix.NFNL_MSG_BATCH_BEGIN, 0, 0, subsystem, nil)
	b = appendMessages(b, messages)
	return appendFrame(b, unix.NFNL_MSG_BATCH_END, 0, 0, subsystem, nil)
}

// list sends a request for a dump, and returns the attributes of each answer. The kernel writes the next part during each read.
func (s *netfilterSocket) list(m message) (answers [][]byte, err error) {
	const headerSize = 4 // struct nfgenmsg
	request := appendFrame(nil, unix.NFNL_SUBSYS_NFTABLES<<8|m.kind, m.flags, 1, [headerSize]byte{unix.NFPROTO_INET}, m.body)
	if err := unix.Sendto(s.fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, os.NewSyscallError("sendto", err)
	}
	for {
		n, readErr := unix.Read(s.fd, s.answer)
		if errors.Is(readErr, unix.EAGAIN) {
			return answers, err
		}
		if readErr != nil {
			return nil, os.NewSyscallError("read", readErr)
		}
		parts, _ := syscall.ParseNetlinkMessage(s.answer[:n]) // the kernel makes them fit the buffer
		for _, p := range parts {
			switch {
			case len(p.Data) < headerSize, p.Header.Type == unix.NLMSG_DONE:
			case p.Header.Type == unix.NLMSG_ERROR:
				err = fmt.Errorf("nftables, %s: %w", m.what, syscall.Errno(-int32(binary.NativeEndian.Uint32(p.Data))))
			default:
				answers = append(answers, slices.Clone(p.Data[headerSize:]))
			}
		}
	}
}

// exchange sends encoded messages and returns the first error. The kernel handles them during the send, so all
// answers are there afterwards.
func (s *netfilterSocket) exchange(encoded []byte, messages []message) error {
	if len(encoded) > s.room {
		if err := unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, len(encoded)); err != nil {
			return os.NewSyscallError("setsockopt", err)
		}
		s.room = len(encoded)
	}
	if err := unix.Sendto(s.fd, encoded, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return os.NewSyscallError("sendto", err)
	}
	var failure error
	acknowledged := false
	for {
		n, err := unix.Read(s.fd, s.answer)
		switch {
		case errors.Is(err, unix.EAGAIN) && failure == nil && !acknowledged:
			return errors.New("nftables did not answer")
		case errors.Is(err, unix.EAGAIN):
			return failure
		case errors.Is(err, unix.ENOBUFS): // there are many errors; the first ones follow
			continue
		case err != nil:
			return os.NewSyscallError("read", err)
		}
		answers, _ := syscall.ParseNetlinkMessage(s.answer[:n]) // only acknowledgements matter, and those are short
		for _, a := range answers {
			if a.Header.Type != unix.NLMSG_ERROR || len(a.Data) < 4 || failure != nil {
				continue
			}
			code := syscall.Errno(-int32(binary.NativeEndian.Uint32(a.Data)))
			switch i := int(a.Header.Seq); {
			case code == 0:
				acknowledged = true
			case i >= 1 && i <= len(messages):
				failure = fmt.Errorf("nftables, %s: %w", messages[i-1].what, code)
			default:
				failure = fmt.Errorf("nftables: %w", code)
			}
		}
	}
}
