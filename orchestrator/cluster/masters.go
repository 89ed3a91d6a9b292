package cluster

import (
	"context"
	"crypto/tls"
	"net"

	"mezzo/api/mezzo/discovery"
	"mezzo/internal/httpcall"
	"mezzo/internal/liveness"
	"mezzo/internal/supervise"
	"mezzo/orchestrator/hostnames"
)

// DescribeMasters asks the masters at some addresses for the names in their certificates. Of a master that
// does not answer, it knows only the name in its address. config is nil in a cluster without certificates.
func DescribeMasters(ctx context.Context, addrs []string, config *tls.Config) []hostnames.Machine {
	ctx, cancel := context.WithTimeout(ctx, liveness.Suspect)
	defer cancel()
	scheme := "https://"
	if config == nil {
		scheme = "http://"
	}
	all := make([]hostnames.Machine, len(addrs))
	var asking supervise.Group
	for i, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr)
		m := &all[i]
		m.Title, m.Names = "master "+addr, []string{host}
		m.Remembered, m.Silent = config != nil && len(addrs) > 1, true
		asking.Go(ctx, func() {
			resp, err := httpcall.Send(ctx, MasterClient(config), scheme+addr, httpcall.Request{Path: discovery.Path})
			if err != nil {
				return
			}
			defer resp.Body.Close()
			m.Silent = false
			if resp.TLS != nil {
				m.Names = append(m.Names, resp.TLS.PeerCertificates[0].DNSNames...)
			}
		})
	}
	asking.Wait()
	return all
}
