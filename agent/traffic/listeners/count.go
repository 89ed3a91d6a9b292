package listeners

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"mezzo/api/errs"
	"mezzo/internal/setns"
)

// Count returns the number of sockets that can receive packets in the network namespace at path: listening sockets and connections of
// all protocols. A connection in TIME_WAIT does not count. The kernel keeps these numbers, so the cost does not grow with them.
func Count(path string) (int, error) {
	var table []byte
	err := setns.Network(path, func() (err error) {
		table, err = os.ReadFile("/proc/thread-self/net/protocols")
		return err
	})
	if err != nil {
		return 0, err
	}
	return sumProtocols(string(table))
}

// sumProtocols adds up the column "sockets" of /proc/net/protocols, without the protocols that never leave the machine.
//
// Source: proto_seq_printf in the kernel's net/core/sock.c.
func sumProtocols(table string) (sum int, err error) {
	hasTCP := false
	_, rows, _ := strings.Cut(table, "\n") // the header
	for row := range strings.Lines(rows) {
		fields := strings.Fields(row)
		if len(fields) < 3 || fields[0] == "NETLINK" || strings.HasPrefix(fields[0], "UNIX") {
			continue
		}
		n, err := strconv.Atoi(fields[2])
		if err != nil {
			return 0, fmt.Errorf("count the sockets of %s: %w", fields[0], err)
		}
		sum, hasTCP = sum+n, hasTCP || fields[0] == "TCP"
	}
	if !hasTCP {
		return 0, fmt.Errorf("the kernel's list of protocols lacks TCP: %w", errs.Corrupt)
	}
	return sum, nil
}
