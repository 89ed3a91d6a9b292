package login

import (
	"cmp"
	"crypto/x509"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"mezzo/api/mezzo/discovery"
)

// Login holds what a user knows about one cluster, and their credentials for it.
type Login struct {
	Name    string   `json:"name,omitempty"` // the name of the context; unique in a Store
	Masters []string `json:"masters"`        // "host:port" of the masters, in the order in which commands try them
	// Aliases maps each address that the user typed at the login to the address that this master reports
	// for itself, or to "" if it has not answered yet. Masters has the typed address instead of the
	// reported one, which may not be reachable from here.
	Aliases map[string]string `json:"aliases,omitempty"`
	// Learned is true if Masters comes from the cluster. Otherwise the user typed all of them.
	Learned bool `json:"learned,omitempty"`
	// Authority holds the trusted CA certificates, in PEM: the cluster's own, and possibly the site's.
	// Requests use TLS if it is set.
	Authority string `json:"authority,omitempty"`

	Team string `json:"team,omitempty"` // the team that commands are about; empty: the masters choose

	Principal string    `json:"principal"`
	SSO       bool      `json:"sso,omitempty"` // the user signed in with `mezzo login --sso`
	Token     string    `json:"token,omitempty"`
	Expires   time.Time `json:"expires,omitzero"` // when Token expires
	// Secret is the principal's password for HTTP Basic authentication. It is set only if there is
	// no Token: the cluster issues none, or the user has asked to keep the secret. After `mezzo logout` neither is set.
	Secret string `json:"secret,omitempty"`
}

// Valid reports whether l has credentials that have not expired. Only tokens expire.
func (l *Login) Valid(now time.Time) bool {
	return l.Secret != "" || l.Token != "" && !now.After(l.Expires)
}

// KeepsSecret reports whether l has a secret although its cluster issues tokens, as after `mezzo login --keep-secret`.
func (l *Login) KeepsSecret() bool { return l.Secret != "" && l.Authority != "" }

// RenewCommand returns the command that logs in to l's cluster again. It always names the cluster, because a plain
// `mezzo login` would send the secret to the cluster of the current context.
func (l *Login) RenewCommand() string {
	command := "mezzo login --context=" + l.Name
	if l.Name == "" {
		command = "mezzo login --master=" + cmp.Or(strings.Join(l.Masters, ","), "HOST:PORT")
	}
	if l.KeepsSecret() {
		command += " --keep-secret"
	}
	return command
}

// ClusterRoots returns the certificates in Authority that the cluster created for itself.
func (l *Login) ClusterRoots() []*x509.Certificate {
	return slices.DeleteFunc(discovery.ParseRoots(l.Authority), func(c *x509.Certificate) bool { return !discovery.IsClusterRoot(c) })
}

// SetClusterRoots replaces the cluster's own certificates in Authority, so that a root which was rotated out
// is no longer trusted. It keeps the site's certificates. If roots is empty, it changes nothing.
func (l *Login) SetClusterRoots(roots []*x509.Certificate) {
	if len(roots) == 0 {
		return
	}
	replaced := func(c *x509.Certificate) bool {
		return discovery.IsClusterRoot(c) || slices.ContainsFunc(roots, c.Equal)
	}
	l.Authority = discovery.EncodeRoots(append(slices.DeleteFunc(discovery.ParseRoots(l.Authority), replaced), roots...)...)
}

// Learn updates Authority and the list of masters from c, which a verified master sent from the address via.
//
// For example, the user typed h1:5050, and that master reports 10.0.0.1:5050 and 10.0.0.2:5050. Masters
// becomes h1:5050 and 10.0.0.2:5050. When 10.0.0.1:5050 is no longer reported, h1:5050 is dropped.
func (l *Login) Learn(via string, c *discovery.Cluster) {
	l.SetClusterRoots(discovery.ParseRoots(c.Authority))
	reported := slices.DeleteFunc(slices.Clone(c.Masters[:min(len(c.Masters), discovery.MaxMasters)]), func(address string) bool {
		_, _, err := net.SplitHostPort(address)
		return err != nil
	})
	if len(reported) == 0 || c.Authority == "" { // without an authority, only a proxy in front of the masters speaks TLS
		return
	}
	aliases := map[string]string{}
	maps.Copy(aliases, l.Aliases)
	if !l.Learned {
		for _, typed := range l.Masters {
			aliases[typed] = ""
		}
	}
	if _, typed := aliases[via]; typed {
		aliases[via] = reported[0]
	}
	maps.DeleteFunc(aliases, func(typed, own string) bool {
		return slices.Contains(reported, typed) || own != "" && !slices.Contains(reported, own)
	})
	aliased := slices.Collect(maps.Values(aliases))
	reported = slices.DeleteFunc(reported, func(own string) bool { return slices.Contains(aliased, own) })
	slices.Sort(reported) // so that a change of the leader changes nothing
	l.Masters = append(slices.Sorted(maps.Keys(aliases)), slices.Compact(reported)...)
	l.Aliases = aliases
	l.Learned = true
}

// AddMasters adds addresses that the user has typed. It does not modify memory that l shares with a copy.
func (l *Login) AddMasters(addresses ...string) {
	for _, address := range addresses {
		if slices.Contains(l.Masters, address) {
			continue
		}
		l.Masters = append(slices.Clip(l.Masters), address)
		if l.Learned {
			aliases := map[string]string{address: ""}
			maps.Copy(aliases, l.Aliases)
			l.Aliases = aliases
		}
	}
}

// lists reports whether address is one of l's masters, under either of its names.
func (l *Login) lists(address string) bool {
	return slices.Contains(l.Masters, address) || slices.Contains(slices.Collect(maps.Values(l.Aliases)), address)
}
