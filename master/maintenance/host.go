package maintenance

import (
	"fmt"
	"net/netip"
	"strings"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
)

// Host identifies a machine by hostname, IP address or both. The hostname is lower case and the
// address is in canonical form, so Hosts can be compared with ==.
//
// A schedule can refer to the same machine in three ways: by its full name, "a1 (10.0.0.1)", or by
// one of the partial names "a1" and "10.0.0.1".
type Host struct{ Name, IP string }

// NewHost returns the Host for a machine. ip must be in canonical form (see CanonicalIP), or empty
// if it is unknown.
func NewHost(hostname, ip string) Host { return Host{strings.ToLower(hostname), ip} }

// parseHost validates and normalizes a machine ID that an operator supplied.
func parseHost(id *v1.MachineID) (Host, error) {
	h := NewHost(id.GetHostname(), id.GetIp())
	if h == (Host{}) {
		return h, fmt.Errorf("machine has neither hostname nor ip: %w", errs.Invalid)
	}
	if h.IP == "" {
		return h, nil
	}
	ip, ok := CanonicalIP(h.IP)
	if !ok {
		return h, fmt.Errorf("machine %.300q: ip %.100q is not an address: %w", h.Name, h.IP, errs.Invalid)
	}
	h.IP = ip
	return h, nil
}

// HostOf converts a machine ID that has already been validated.
func HostOf(id *v1.MachineID) Host {
	h, _ := parseHost(id)
	return h
}

// CanonicalIP normalizes an IP address for comparison, and reports whether text is a valid address.
func CanonicalIP(text string) (string, bool) {
	ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
	if err != nil {
		return "", false
	}
	return ip.Unmap().WithZone("").String(), true
}

// String formats h for messages.
func (h Host) String() string {
	switch {
	case h.IP == "":
		return h.Name
	case h.Name == "":
		return h.IP
	default:
		return h.Name + " (" + h.IP + ")"
	}
}

// partialNames returns the hostname-only and address-only forms of h, or nil unless h has both
// fields.
func (h Host) partialNames() []Host {
	if h.Name == "" || h.IP == "" {
		return nil
	}
	return []Host{{Name: h.Name}, {IP: h.IP}}
}

// names returns all names that a schedule can use for the machine, the full one first.
func (h Host) names() []Host { return append([]Host{h}, h.partialNames()...) }
