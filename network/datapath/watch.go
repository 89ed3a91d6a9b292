package datapath

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// watch notices when other programs change a part of the kernel.
type watch struct {
	file     *os.File
	changed  chan<- struct{}   // gets a value after any such change
	concerns func([]byte) bool // reports whether notifications are about the cluster network
	noticed  atomic.Bool       // a change may have concerned it
	done     chan struct{}
}

// asLoaded returns what a socket filter reads for these four bytes: it takes them as big-endian.
func asLoaded(b []byte) uint32 { return binary.BigEndian.Uint32(b) }

// watchTables watches nftables. It ignores the changes that come from the socket with this port ID.
func watchTables(own uint32, changed chan<- struct{}) (*watch, error) {
	s, err := openNetfilter(1 << (unix.NFNLGRP_NFTABLES - 1))
	if err != nil {
		return nil, err
	}
	const senderOffset = 12 // of nlmsg_pid
	return startWatch(s.fd, concernsTable, changed, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: senderOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: asLoaded(native(own)), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: ^uint32(0)},
	})
}

// renewWatch forgets all earlier changes of nftables, also those whose notifications are still unread. One transaction can send
// many notifications, and a late one would make the agent replace a table that is right.
func (h *Host) renewWatch() error {
	if err := h.netfilter.awaitOthers(); err != nil {
		return err
	}
	renewed, err := watchTables(h.netfilter.portID, h.cfg.Changed)
	if err != nil {
		return explain(err, "watch nftables", "nfnetlink")
	}
	old := h.watch
	h.watch = renewed
	return old.close()
}

// watchForwarding notices when net.ipv4.ip_forward changes, and when a device stops forwarding. The filter keeps the
// notifications about the devices of new tasks from waking the agent.
//
// Source: linux, inet_netconf_fill_devconf in net/ipv4/devinet.c.
func watchForwarding(changed chan<- struct{}) (*watch, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.RTNLGRP_IPV4_NETCONF - 1)}); err != nil {
		return nil, errors.Join(os.NewSyscallError("bind", err), unix.Close(fd))
	}
	const (
		deviceOffset, settingOffset, valueOffset = 24, 28, 32 // the first attribute has the device, and the second a setting
		forwardingSetting, allDevices            = 2, ^uint32(0)
	)
	return startWatch(fd, func([]byte) bool { return true }, changed, []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: settingOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: asLoaded(attribute(forwardingSetting, native(0))), Jf: 4},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: deviceOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: allDevices, Jt: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: valueOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: ^uint32(0)},
	})
}

// announcements is a socket on which the kernel announces changes of devices, addresses, routes, rules, neighbours and traffic
// filters. Nothing waits for it, so it wakes nobody. What it says does not matter, because any change leads to the same comparison.
type announcements struct{ fd int }

func openAnnouncements() (*announcements, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	// The filter drops the work of ARP, which never rests. Those messages are about neighbours, have no sender, and are not of an FDB.
	const typeOffset, senderOffset, familyOffset = 4, 12, 16
	ofType := func(kind uint16) uint32 {
		return uint32(binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, kind)))
	}
	program := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: typeOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: ofType(unix.RTM_NEWNEIGH), Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: ofType(unix.RTM_DELNEIGH), Jf: 5},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: senderOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: 0, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: familyOffset},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.AF_BRIDGE, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		{Code: unix.BPF_RET | unix.BPF_K, K: ^uint32(0)},
	}
	const groups = unix.RTMGRP_LINK | unix.RTMGRP_NEIGH | unix.RTMGRP_TC | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV4_ROUTE |
		unix.RTMGRP_IPV4_RULE | 1<<(unix.RTNLGRP_IPV4_NETCONF-1)
	err = errors.Join(
		unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}),
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 0), // the smallest: one message is enough
		unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("watch the machine's routes: %w", err), unix.Close(fd))
	}
	return &announcements{fd}, nil
}

// isReadable reports whether there was an announcement since the last drain.
func (a *announcements) isReadable() bool {
	ready, err := unix.Poll([]unix.PollFd{{Fd: int32(a.fd), Events: unix.POLLIN}}, 0)
	return ready > 0 || err != nil
}

func (a *announcements) drain() {
	const most = 64 // far more than the socket holds; another program may never stop
	for range most {
		if _, err := unix.Read(a.fd, make([]byte, 1)); errors.Is(err, unix.EAGAIN) {
			return
		}
	}
}

func (a *announcements) close() error { return unix.Close(a.fd) }

// startWatch takes over a netlink socket, and reads the notifications that pass a filter.
func startWatch(fd int, concerns func([]byte) bool, changed chan<- struct{}, program []unix.SockFilter) (*watch, error) {
	w := &watch{file: os.NewFile(uintptr(fd), "netlink"), changed: changed, concerns: concerns, done: make(chan struct{})}
	attached := &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, attached); err != nil {
		return nil, errors.Join(os.NewSyscallError("setsockopt", err), w.file.Close())
	}
	go w.run()
	return w, nil
}

func (w *watch) run() {
	defer close(w.done)
	buffer := make([]byte, 32<<10)
	for {
		n, err := w.file.Read(buffer)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil || w.concerns(buffer[:n]) { // an error means that notifications were lost
			w.noticed.Store(true)
		}
		select {
		case w.changed <- struct{}{}:
		default:
		}
	}
}

// concernsTable reports whether a notification is about our table. Each begins with its table's name.
func concernsTable(notifications []byte) bool {
	all, err := syscall.ParseNetlinkMessage(notifications)
	name := inTable()
	for _, m := range all {
		if len(m.Data) > 4 && m.Data[0] == unix.NFPROTO_INET && bytes.HasPrefix(m.Data[4:], name) {
			return true
		}
	}
	return err != nil
}

func (w *watch) close() error {
	err := w.file.Close()
	<-w.done
	return err
}
