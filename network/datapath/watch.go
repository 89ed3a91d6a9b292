package datapath

import (
	"bytes"
	"encoding/binary"
	"errors"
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
	damaged  atomic.Bool       // a change may have concerned it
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
			w.damaged.Store(true)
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
