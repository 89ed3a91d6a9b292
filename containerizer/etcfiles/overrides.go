package etcfiles

import (
	"fmt"
	"slices"
	"strings"
)

// Overrides is how a container's files differ from the host's.
type Overrides struct {
	Hosts []string // lines added to /etc/hosts
	DNS   DNS
}

// DNS has the values for a container's /etc/resolv.conf. For each empty list, the host's values apply.
type DNS struct{ Servers, Search, Options []string }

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
	if name == Hosts {
		return text + strings.Join(o.Hosts, "\n") + "\n"
	}
	return o.DNS.applyTo(text)
}

// applyTo returns the text of a resolv.conf with d applied: each list that is not empty replaces the lines
// of its kind.
func (d DNS) applyTo(text string) string {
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
