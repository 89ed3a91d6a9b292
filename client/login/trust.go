package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"

	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/api/wire/preface"
	"mezzo/internal/liveness"
)

// trust decides which servers may receive the secret or the token of a login. There are two ways to qualify:
//   - The cluster's own authority certifies the server as a master. The address does not matter, because
//     that authority signs for no other cluster.
//   - Another trusted authority certifies the server's host name, and the login lists its address. Such
//     an authority may be a public one, which would also sign for an attacker's own name.
type trust struct {
	cluster, all []*x509.Certificate             // the cluster's own roots, and these plus the site's
	listed       []string                        // Login.Masters
	isMaster     func(tls.ConnectionState) error // see Transport.VerifyMaster; may be nil
}

func trustOf(l *Login, isMaster func(tls.ConnectionState) error) trust {
	return trust{cluster: l.ClusterRoots(), all: discovery.ParseRoots(l.Authority), listed: l.Masters, isMaster: isMaster}
}

// verify checks that chain, which the server at address presented, belongs to a master. It returns
// the root that vouches for it.
func (t trust) verify(address string, chain []*x509.Certificate) (*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("the server presented no certificate")
	}
	options := x509.VerifyOptions{Roots: t.poolWith(nil), Intermediates: poolOf(chain[1:])}
	verified, err := chain[0].Verify(options)
	if err != nil && slices.Contains(t.listed, address) {
		options.Roots = poolOf(t.all)
		options.DNSName, _, _ = net.SplitHostPort(address) // dialing has checked it
		verified, err = chain[0].Verify(options)
	}
	if err != nil {
		return nil, err
	}
	if t.isMaster != nil {
		if err := t.isMaster(tls.ConnectionState{PeerCertificates: chain, VerifiedChains: verified}); err != nil {
			return nil, err
		}
	}
	return verified[0][len(verified[0])-1], nil
}

// poolOf returns a pool of the certificates. It is never nil, which would stand for the system's roots.
// poolWith returns the cluster's own roots, whose dates don't count, together with further ones.
func (t trust) poolWith(further []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, root := range t.cluster {
		pool.AddCert(discovery.Undated(root))
	}
	for _, root := range further {
		pool.AddCert(root) // the pool ignores a second copy
	}
	return pool
}

func poolOf(certificates []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool
}

func shareRoot(a, b []*x509.Certificate) bool {
	return slices.ContainsFunc(a, func(c *x509.Certificate) bool { return slices.ContainsFunc(b, c.Equal) })
}

// dialer returns the function with which an http.Transport connects to masters. It presents the given client
// certificates. These come from the site's authority, so the master must then use the site's certificate too.
func (t trust) dialer(certificates []tls.Certificate) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		config := &tls.Config{Certificates: certificates, VerifyConnection: func(s tls.ConnectionState) error {
			_, err := t.verify(address, s.PeerCertificates)
			return failure.Unauthenticated.Wrap(err)
		}}
		if len(t.cluster) > 0 && len(certificates) == 0 {
			config.NextProtos = preface.ClusterProtocols()
		}
		return dialTLS(ctx, address, config)
	}
}

// dialTLS connects to address. It verifies the server only with config.VerifyConnection.
func dialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	config.MinVersion = tls.VersionTLS12
	config.InsecureSkipVerify = true
	return liveness.DialTLS(ctx, address, config)
}

// isUntrusted reports whether a connection failed because no trusted authority has signed the server's certificate, or
// because the server has none.
func isUntrusted(err error) bool {
	return errors.As(err, &x509.UnknownAuthorityError{}) || errors.As(err, &tls.RecordHeaderError{})
}
