package socket

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// lookupTimeout is the timeout for resolving a host name.
const lookupTimeout = 2 * time.Second

// Find returns the path of the unix socket of the server at address ("host:port"). It returns ""
// unless that server runs on this machine and the current user may open the socket. It searches only
// directories that root or the current user created, so that other users can't impersonate the server.
func Find(ctx context.Context, address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	uid := os.Geteuid()
	// Servers that run as root have their sockets in Dir, and other servers in a directory per user.
	var dirs []string
	if ownedBy(Dir, 0) && ownedBy(filepath.Dir(Dir), 0) {
		dirs = append(dirs, Dir)
	}
	if _, err := os.Stat(ServiceDir); err == nil && ownedBy(filepath.Dir(ServiceDir), 0) {
		dirs = append(dirs, ServiceDir)
	}
	if uid != 0 && ownedBy(socketDir(uid), uid) {
		dirs = append(dirs, socketDir(uid))
	}
	if len(dirs) == 0 {
		return ""
	}
	// Listen names each socket after the TCP address that its server is bound to.
	for _, ip := range candidateIPs(ctx, host, dirs) {
		for _, dir := range dirs {
			if path := filepath.Join(dir, net.JoinHostPort(ip, port)); isUsableSocket(path) {
				return path
			}
		}
	}
	return ""
}

// candidateIPs returns the IP addresses that a server reached through the given host name may be
// bound to: those that the name resolves to, and the wildcard addresses. It returns nil if the name
// refers to another machine. For localhost it adds all other addresses of this machine, so that
// commands find the server without --master, and last those that have a socket in dirs: their card may be down.
func candidateIPs(ctx context.Context, host string, dirs []string) []string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil
	}
	interfaceAddrs, err := net.InterfaceAddrs()
	if err != nil {
		return nil
	}
	var out, others []string
	loopback := false
	for _, ip := range ips {
		isLocal := ip.IP.IsLoopback()
		loopback = loopback || isLocal
		for _, a := range interfaceAddrs {
			n, ok := a.(*net.IPNet)
			isLocal = isLocal || ok && n.IP.Equal(ip.IP)
		}
		if isLocal {
			out = append(out, ip.IP.String())
		}
	}
	if len(out) == 0 {
		return nil
	}
	if loopback {
		for _, a := range interfaceAddrs {
			if n, ok := a.(*net.IPNet); ok {
				others = append(others, n.IP.String())
			}
		}
		for _, dir := range dirs {
			sockets, _ := os.ReadDir(dir) // only its owner may list it
			for _, s := range sockets {
				if addr, err := netip.ParseAddrPort(s.Name()); err == nil && addr.Addr().IsGlobalUnicast() {
					others = append(others, addr.Addr().String())
				}
			}
		}
	}
	return append(append(out, "::", "0.0.0.0"), others...)
}

// isUsableSocket reports whether path is a socket that this user may open.
func isUsableSocket(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeSocket != 0 && (os.Geteuid() == 0 || ownedBy(path, os.Geteuid()))
}

// ownedBy reports whether uid owns path. It does not follow a symlink at path.
func ownedBy(path string, uid int) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(s.Uid) == uid
}
