// Package trust holds an agent's setting trusted_proxies, and finds a visitor's address in the headers of such proxies.
// docs/design/https.md#behind-a-load-balancer gives the reasons.
//
//mezzo:pure package
package trust

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Form is how a trusted proxy passes on the visitor's address. It is empty for an address that is not trusted.
type Form string

// The forms, as the setting spells them.
const (
	ProxyProtocol Form = "proxy_protocol" // each connection must begin with a header of the PROXY protocol
	Headers       Form = "headers"        // X-Forwarded-For and X-Forwarded-Proto
)

// maxEntries leaves space for all ranges of a large CDN.
const maxEntries = 1000

// Entry says what the proxies in a range of addresses send.
type Entry struct {
	Form  Form         `json:"form"`
	Range netip.Prefix `json:"range"`
}

// List has the entries with the narrowest range first. The zero List trusts nobody.
type List []Entry

// Parse reads entries such as "proxy_protocol:10.0.0.5,headers:2001:db8::/32".
func Parse(text string) (list List, err error) {
	for item := range strings.FieldsSeq(strings.ReplaceAll(text, ",", " ")) {
		e, err := parseEntry(item)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%.80q: %w", item, err)
		case slices.ContainsFunc(list, func(other Entry) bool { return other.Range == e.Range && other.Form != e.Form }):
			return nil, fmt.Errorf("%v has both forms; keep the one that your load balancer sends", e.Range)
		case len(list) == maxEntries:
			return nil, fmt.Errorf("there are more than %d entries; join them into wider ranges", maxEntries)
		}
		list = append(list, e)
	}
	slices.SortStableFunc(list, func(a, b Entry) int { return b.Range.Bits() - a.Range.Bits() })
	return list, nil
}

func parseEntry(item string) (Entry, error) {
	form, addresses, _ := strings.Cut(item, ":")
	e := Entry{Form: Form(form)}
	if e.Form != ProxyProtocol && e.Form != Headers {
		return e, fmt.Errorf("say what the proxy sends, as in %s:10.0.0.5 or %s:192.0.2.0/24", ProxyProtocol, Headers)
	}
	e.Range, _ = netip.ParsePrefix(addresses)
	if single, err := netip.ParseAddr(addresses); err == nil {
		e.Range = netip.PrefixFrom(single, single.BitLen())
	}
	switch {
	case !e.Range.IsValid() || e.Range.Addr().Is4In6():
		return e, fmt.Errorf("want an IP address or a range after the colon, as in %s:192.0.2.0/24", form)
	case e.Form == Headers && e.Range.Bits() == 0:
		return e, fmt.Errorf("every visitor could forge its address; after %q, name only the addresses of your proxies", form)
	}
	e.Range = e.Range.Masked()
	return e, nil
}

// String is the inverse of Parse.
func (l List) String() string {
	items := make([]string, len(l))
	for i, e := range l {
		items[i] = string(e.Form) + ":" + e.Range.String()
	}
	return strings.Join(items, ",")
}

// FormOf returns what an address sends. The narrowest range decides.
func (l List) FormOf(a netip.Addr) Form {
	for _, e := range l {
		if e.Range.Contains(a) {
			return e.Form
		}
	}
	return ""
}

// maxHops bounds the work for one request.
const maxHops = 16

// Visitor returns who has sent a request that arrives from peer, given the values of its X-Forwarded-For and X-Forwarded-Proto.
// scheme is "http", "https", or "" if no trusted proxy says which one the visitor has used.
//
// Each proxy appends the address that it sees, so Visitor reads from the right, for as long as the writer is trusted with Headers.
func (l List) Visitor(peer netip.Addr, forwardedFor, forwardedProto []string) (visitor netip.Addr, scheme string) {
	addresses, schemes := strings.Join(forwardedFor, ","), strings.Join(forwardedProto, ",")
	visitor = peer
	for range maxHops {
		if l.FormOf(visitor) != Headers {
			break
		}
		switch strings.ToLower(cutLast(&schemes)) { // most proxies replace this header, so it may have fewer values
		case "https", "wss":
			scheme = "https"
		case "http", "ws":
			scheme = "http"
		}
		text := cutLast(&addresses)
		next, err := netip.ParseAddr(strings.Trim(text, "[]"))
		if err != nil {
			withPort, _ := netip.ParseAddrPort(text)
			next = withPort.Addr()
		}
		if !next.IsValid() {
			break
		}
		visitor = next.Unmap().WithZone("")
	}
	return visitor, scheme
}

// cutLast removes the last element of a list with commas, and returns it.
func cutLast(list *string) string {
	comma := strings.LastIndexByte(*list, ',')
	last := (*list)[comma+1:]
	*list = (*list)[:max(comma, 0)]
	return strings.TrimSpace(last)
}
