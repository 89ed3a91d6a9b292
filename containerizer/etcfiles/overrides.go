package etcfiles

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"mezzo/containerizer/settings"
)

// Overrides is how a container's files differ from the host's.
type Overrides struct {
	Hosts []string // lines added to /etc/hosts
	DNS   DNS
	// OwnNetwork leaves out the host's names for loopback addresses, which would lead to the container itself.
	OwnNetwork bool `json:",omitempty"`
}

// DNS has the values for a container's /etc/resolv.conf.
type DNS = settings.DNS

// Changes reports whether o affects the file with this name.
func (o Overrides) Changes(name string) bool {
	return name == Hosts && len(o.Hosts) > 0 || name == ResolvConf && len(o.DNS.Servers)+len(o.DNS.Search)+len(o.DNS.Options) > 0
}

// apply returns the container's version of the host's Hosts or ResolvConf.
func (o Overrides) apply(name string, host []byte) string {
	text := string(host)
	if !o.Changes(name) {
		return text
	}
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	if name == Hosts && o.OwnNetwork {
		text = withoutLocalNames(text)
	}
	if name == Hosts {
		return text + strings.Join(o.Hosts, "\n") + "\n"
	}
	return applyDNS(o.DNS, text)
}

// withoutLocalNames returns the text of a hosts file in which only localhost has loopback addresses.
func withoutLocalNames(text string) string {
	var out strings.Builder
	out.WriteString("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n")
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && !isLoopback(words[0]) {
			out.WriteString(line)
		}
	}
	return out.String()
}

func isLoopback(text string) bool {
	address, err := netip.ParseAddr(text)
	return err == nil && address.IsLoopback()
}

// RemoteServers returns name servers for a container that can't reach the host's loopback device. If the host
// has no server there, the result is nil, so that the container follows the host's file. Otherwise it has the
// host's other servers, or those that systemd-resolved asks.
func (s *Store) RemoteServers() []string {
	servers := nameServers(filepath.Join(s.hostEtc, ResolvConf))
	if !slices.ContainsFunc(servers, isLoopback) {
		return nil
	}
	if servers = slices.DeleteFunc(servers, isLoopback); len(servers) > 0 {
		return servers
	}
	return slices.DeleteFunc(nameServers(filepath.Join(s.hostEtc, "../run/systemd/resolve", ResolvConf)), isLoopback)
}

// nameServers returns the servers in a resolv.conf; none if it can't be read.
func nameServers(path string) (servers []string) {
	text, _ := os.ReadFile(path)
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == "nameserver" {
			servers = append(servers, words[1])
		}
	}
	return servers
}

// searchDomains returns the search domains in the text of a resolv.conf. Of several lines, the last one counts.
func searchDomains(text string) (domains []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 1 && (words[0] == "search" || words[0] == "domain") {
			domains = words[1:]
		}
	}
	return domains
}

// applyDNS returns the text of a resolv.conf with d applied: each list that is not empty replaces the lines
// of its kind.
func applyDNS(d DNS, text string) string {
	if d.FirstSearch != "" {
		others := d.Search
		if len(others) == 0 {
			others = searchDomains(text)
		}
		d.Search = slices.DeleteFunc(append([]string{d.FirstSearch}, others...), func(domain string) bool { return domain == "." })
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		word, _, _ := strings.Cut(strings.ReplaceAll(strings.TrimSpace(line), "\t", " "), " ")
		replaced := word == "nameserver" && len(d.Servers) > 0 ||
			(word == "search" || word == "domain") && len(d.Search) > 0 ||
			word == "options" && len(d.Options) > 0
		if !replaced {
			out.WriteString(line)
		}
	}
	for _, server := range d.Servers {
		fmt.Fprintf(&out, "nameserver %s\n", server)
	}
	if len(d.Search) > 0 && !slices.Equal(d.Search, []string{"."}) { // as in docker, "." means no search domains
		fmt.Fprintf(&out, "search %s\n", strings.Join(d.Search, " "))
	}
	if len(d.Options) > 0 {
		fmt.Fprintf(&out, "options %s\n", strings.Join(d.Options, " "))
	}
	return out.String()
}
