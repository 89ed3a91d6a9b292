package guard

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"mezzo/access/channel"
)

// browserCheck protects against cross-site request forgery and DNS rebinding. Guard.Enter applies it
// to every request. Clients other than browsers are not affected if they log in.
type browserCheck struct {
	crossOrigin http.CrossOriginProtection
	hosts       []string // names of this server, in lower case
}

// check returns an error if a browser sent r on behalf of another site, or to an unknown host name.
func (b *browserCheck) check(r *http.Request) error {
	if err := b.crossOrigin.Check(asChecked(r)); err != nil {
		return fmt.Errorf("another web site sent this request: %w", err)
	}
	if !FromBrowser(r) || b.isOwnHost(r.Host) {
		return nil
	}
	return unknownHost(r)
}

// unknownHost returns the error for a request whose Host is not a name of this server.
func unknownHost(r *http.Request) error {
	host := hostOf(r.Host)
	return fmt.Errorf("%q is not a name of this server: use its address, or start it with --allowed_hosts=%s", host, host)
}

type foreignHostKey struct{}

// markForeignHost returns r with a mark if it came over TCP, and its Host is not a name of this server. The owner of its connection
// then counts for nothing: after DNS rebinding, a script in that user's browser can send a GET that FromBrowser does not recognize.
func (b *browserCheck) markForeignHost(r *http.Request) *http.Request {
	if _, overTCP := channel.From(r.Context()).Addr.(*net.TCPAddr); !overTCP || r.Host == "" || b.isOwnHost(r.Host) {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), foreignHostKey{}, true))
}

func hasForeignHost(r *http.Request) bool { return r.Context().Value(foreignHostKey{}) != nil }

// asChecked returns r as the check of origins must see it. A WebSocket begins with a GET, but any site may open one
// and read from it, so it counts as a POST. Browsers send the origin of such a request, and some proxies change its
// host. Scripts of other sites can't add the header in which those name the original one.
func asChecked(r *http.Request) *http.Request {
	upgrades, host := r.Header.Get("Upgrade") != "", r.Header.Get("X-Forwarded-Host")
	if !upgrades && host == "" {
		return r
	}
	checked := *r
	if upgrades {
		checked.Method = http.MethodPost
	}
	if _, originHost, _ := strings.Cut(r.Header.Get("Origin"), "://"); host != "" && host == originHost {
		checked.Host = host
	}
	return &checked
}

// FromBrowser reports whether r has a header that browsers set. A script can remove all of them from a GET over plain HTTP.
func FromBrowser(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// isOwnHost reports whether host names this server. The check prevents DNS rebinding: attackers can point their own
// domain at this server, and a browser then treats their page as the same site. That is not possible with an IP
// address or localhost.
func (b *browserCheck) isOwnHost(host string) bool {
	name := hostOf(host)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || strings.HasSuffix(name, ".localhost") || slices.Contains(b.hosts, name)
}

// Hosts returns the host names by which browsers may reach this server. The caller must not change the slice.
func (g *Guard) Hosts() []string { return g.browsers.hosts }

// hostOf returns the name or address in a Host header, in lower case.
func hostOf(header string) string {
	if host, _, err := net.SplitHostPort(header); err == nil {
		header = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(header, "[]"), "."))
}
