package socket

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// lookupTimeout bounds the search for the addresses of a host name.
const lookupTimeout = 2 * time.Second

// Find returns the socket of the server at address, "host:port", if that server runs on this
// machine and this user may use the socket; otherwise "". Only root and this user can have put the
// socket there, so nobody else can pretend to be the server.
func Find(ctx context.Context, address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	uid := os.Geteuid()
	var dirs []string
	if ownedBy(Dir, 0) && ownedBy(filepath.Dir(Dir), 0) {
		dirs = append(dirs, Dir)
	}
	if uid != 0 && ownedBy(dirOf(uid), uid) {
		dirs = append(dirs, dirOf(uid))
	}
	if len(dirs) == 0 {
		return ""
	}
	for _, ip := range listening(ctx, host) {
		for _, dir := range dirs {
			if path := filepath.Join(dir, net.JoinHostPort(ip, port)); usable(path) {
				return path
			}
		}
	}
	return ""
}

// listening returns the IP addresses that a local server for host may be listening on: those of host, and the
// wildcard addresses. It returns nil if host is not this machine. For localhost it adds all other addresses of
// this machine, so that commands find the server without --master.
func listening(ctx context.Context, host string) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var out, others []string
	loopback := false
	for _, ip := range ips {
		here := ip.IP.IsLoopback()
		loopback = loopback || here
		for _, a := range own {
			n, ok := a.(*net.IPNet)
			here = here || ok && n.IP.Equal(ip.IP)
		}
		if here {
			out = append(out, ip.IP.String())
		}
	}
	if len(out) == 0 {
		return nil
	}
	if loopback {
		for _, a := range own {
			if n, ok := a.(*net.IPNet); ok {
				others = append(others, n.IP.String())
			}
		}
	}
	return append(append(out, "::", "0.0.0.0"), others...)
}

// usable reports whether path is a socket that this user may open.
func usable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeSocket != 0 && (os.Geteuid() == 0 || ownedBy(path, os.Geteuid()))
}

func ownedBy(path string, uid int) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == uid
}
