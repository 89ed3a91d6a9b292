package cluster

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"time"

	"mezzo/internal/liveness"
	"mezzo/internal/tcpowner"
)

// newPrivateLink serves a redirect to page on a free port of this machine. A file would not do, because browsers from Snap and
// Flatpak can't read the user's temporary files.
func newPrivateLink(page string) (*privateLink, error) {
	link := &privateLink{}
	link.finished, link.finish = context.WithTimeout(context.Background(), browserPatience)
	l, err := liveness.Listen(link.finished, "127.0.0.1:0")
	if err != nil {
		link.finish()
		return nil, err
	}
	server := &http.Server{Handler: redirectOwner(os.Geteuid(), l.Addr().String(), page, link.finish), ReadHeaderTimeout: browserPatience}
	go func() { _ = server.Serve(l) }() // it ends with the shutdown
	link.url = "http://" + l.Addr().String() + "/"
	link.release = func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // lets the redirect out; a browser's spare connection may outlast the timeout
	}
	return link, nil
}

// redirectOwner returns the handler of a server at addr. It redirects the processes of one user to page, and then calls done.
func redirectOwner(uid int, addr, page string, done func()) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		client, _ := netip.ParseAddrPort(r.RemoteAddr) // the listener has an IP address
		if owner, _, ok := tcpowner.Lookup(client, netip.MustParseAddrPort(addr)); !ok || owner != uid || r.Host != addr {
			http.Error(w, "This link is for another user. Open the address that `mezzo ui` has printed.", http.StatusForbidden)
			return
		}
		w.Header().Set("Cache-Control", "no-store")
		http.Redirect(w, r, page, http.StatusSeeOther)
		done()
	}
}
