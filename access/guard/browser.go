package guard

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// browsers refuses requests that another web site makes a browser send. Clients that are
// not browsers are not affected.
type browsers struct {
	cross http.CrossOriginProtection
	hosts []string // names of this server, in lower case
}

// check returns an error if a browser sends r for another site.
func (b *browsers) check(r *http.Request) error {
	if err := b.cross.Check(r); err != nil {
		return fmt.Errorf("another web site sent this request: %w", err)
	}
	if !fromBrowser(r) || b.ours(r.Host) {
		return nil
	}
	return fmt.Errorf("%q is not a name of this server: use its address, or start it with --allowed_hosts=%[1]s", hostOf(r.Host))
}

// fromBrowser reports whether r has a header that browsers set and scripts can't remove.
func fromBrowser(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Site") != "" || r.Header.Get("Origin") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// ours reports whether host names this server. The check prevents DNS rebinding: attackers can point their own
// domain at this server, and a browser then treats their page as the same site. That is not possible with an IP
// address or localhost.
func (b *browsers) ours(host string) bool {
	name := hostOf(host)
	_, err := netip.ParseAddr(name)
	return err == nil || name == "localhost" || strings.HasSuffix(name, ".localhost") || slices.Contains(b.hosts, name)
}

// hostOf returns the name or address in a Host header, in lower case.
func hostOf(header string) string {
	if host, _, err := net.SplitHostPort(header); err == nil {
		header = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(header, "[]"), "."))
}
