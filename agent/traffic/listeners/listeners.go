// Package listeners finds out on which ports a task listens. It reads the kernel's tables of
// sockets in the task's network namespace, so the task sees no connection.
package listeners

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/internal/setns"
)

// Socket is a TCP socket that listens, or a UDP socket that is bound and not connected.
type Socket struct {
	Addr netip.AddrPort
	UDP  bool
	// OnlyIPv6 is set if it accepts no IPv4, although it listens on [::]. It is known only for TCP.
	OnlyIPv6 bool
	Inode    uint32 // identifies it among the open files of a process
}

// maxSockets limits the rows that are read of one table, because a task can open any number of sockets.
const maxSockets = 4096

// Read returns the sockets in the network namespace at path. It includes those of UDP only if withUDP is set.
//
// Errors: errs.Exhausted if there are too many; others if the namespace is gone.
func Read(path string, withUDP bool) (all []Socket, err error) {
	err = setns.Network(path, func() (err error) {
		var tables []string
		if all, err = askForListeners(); errors.Is(err, errs.Exhausted) {
			return err
		} else if err != nil { // The tables are slower, and their sockets on [::] all count as serving IPv4.
			tables = []string{"tcp", "tcp6"}
		}
		if withUDP {
			tables = append(tables, "udp", "udp6")
		}
		for _, name := range tables {
			f, err := os.Open("/proc/thread-self/net/" + name)
			if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(name, "6") { // the kernel has no IPv6
				continue
			}
			if err != nil {
				return err
			}
			sockets, err := parse(f, strings.HasPrefix(name, "udp"))
			_ = f.Close() // read-only
			if err != nil {
				return fmt.Errorf("read the table %s: %w", name, err)
			}
			all = append(all, sockets...)
		}
		return nil
	})
	return all, err
}

// The states of sockets in a table, as in the kernel's net/tcp_states.h.
const (
	stateUnconnected = "07"
	stateListen      = "0A"
)

// inodeColumn is the index of the inode among the fields of a table's row.
const inodeColumn = 9

// parse reads a table such as /proc/net/tcp. The kernel lists the listening sockets of TCP first, so parse stops
// at the first connection.
func parse(table io.Reader, udp bool) (all []Socket, err error) {
	lines := bufio.NewScanner(table)
	lines.Scan() // the header
	for rows := 0; lines.Scan(); rows++ {
		fields := strings.Fields(lines.Text())
		switch {
		case rows == maxSockets:
			return nil, fmt.Errorf("it has more than %d sockets: %w", maxSockets, errs.Exhausted)
		case len(fields) <= inodeColumn:
			return nil, fmt.Errorf("the row %q is too short", lines.Text())
		case !udp && fields[3] != stateListen:
			return all, nil
		case udp && fields[3] != stateUnconnected:
			continue
		}
		addr, err := parseAddress(fields[1])
		if err != nil {
			return nil, fmt.Errorf("address %q: %w", fields[1], err)
		}
		inode, _ := strconv.ParseUint(fields[inodeColumn], 10, 32) // 0 matches no open file
		all = append(all, Socket{Addr: addr, UDP: udp, Inode: uint32(inode)})
	}
	return all, lines.Err()
}

// parseAddress reads a text such as "0100007F:0050". The address consists of 32-bit words in the machine's byte order.
func parseAddress(text string) (netip.AddrPort, error) {
	words, portText, _ := strings.Cut(text, ":")
	var bytes []byte
	for ; len(words) >= 8; words = words[8:] {
		word, err := strconv.ParseUint(words[:8], 16, 32)
		if err != nil {
			return netip.AddrPort{}, err
		}
		bytes = binary.NativeEndian.AppendUint32(bytes, uint32(word))
	}
	addr, ok := netip.AddrFromSlice(bytes)
	port, err := strconv.ParseUint(portText, 16, 16)
	if err != nil || !ok {
		return netip.AddrPort{}, errs.Invalid
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), nil
}
