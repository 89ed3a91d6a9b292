package certificates

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
	"unicode"

	"mezzo/api/readable"
	"mezzo/api/wire/ingress"
	"mezzo/orchestrator/certificates/core"
)

const (
	localLifetime = 90 * 24 * time.Hour
	clockSkew     = 5 * time.Minute
	// maxKeyBytes fits an RSA key of 4096 bits. Merely parsing a huge key would take minutes.
	maxKeyBytes = 2500
)

var errKeyType = errors.New("the key must be ECDSA with P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits")

// newKey returns a new private key, also in PEM.
func newKey() (crypto.Signer, string) {
	key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // crypto/rand never fails
	return key, encodeKey(key)
}

func encodeKey(key crypto.PrivateKey) string {
	der, _ := x509.MarshalPKCS8PrivateKey(key) // it supports all types that checkKey accepts
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// decodeKey is the inverse of encodeKey.
func decodeKey(text string) (crypto.Signer, error) {
	if block, _ := pem.Decode([]byte(text)); block != nil {
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
	}
	return nil, errors.New("a stored key is damaged")
}

func encodeChain(chain ...[]byte) (text string) {
	for _, der := range chain {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return text
}

// parseCertificate checks that a proxy can serve a host name with a chain and a key. The result contains nothing else of the input.
func parseCertificate(now time.Time, host string, chainPEM, keyPEM []byte) (*core.Certificate, error) {
	tooLarge := fmt.Errorf("the chain and the key may have at most %d bytes together", ingress.MaxChainBytes)
	if len(chainPEM)+len(keyPEM) > 4*ingress.MaxChainBytes { // the files may also contain comments
		return nil, tooLarge
	}
	for block, rest := pem.Decode(keyPEM); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, "KEY") && len(block.Bytes) > maxKeyBytes {
			return nil, errKeyType
		}
	}
	pair, err := tls.X509KeyPair(chainPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("expecting a chain in PEM with the site's certificate first, and its key without a passphrase (%s)",
			printable(err.Error(), 200))
	}
	for _, der := range pair.Certificate[1:] {
		if _, err := x509.ParseCertificate(der); err != nil {
			return nil, errors.New("the chain contains a damaged certificate")
		}
	}
	leaf := pair.Leaf
	isForServers := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	switch {
	case !checkKey(pair.PrivateKey):
		return nil, errKeyType
	case leaf.VerifyHostname(host) != nil:
		return nil, fmt.Errorf("the certificate is not valid for %s; its names are %.200q", host, strings.Join(leaf.DNSNames, ", "))
	case len(leaf.ExtKeyUsage) > 0 && !slices.ContainsFunc(leaf.ExtKeyUsage, isForServers):
		return nil, errors.New("the certificate is not meant for servers")
	case !leaf.NotAfter.After(now):
		return nil, fmt.Errorf("the certificate has expired on %s", leaf.NotAfter.Format(time.RFC3339))
	case leaf.NotBefore.After(now.Add(clockSkew)):
		return nil, fmt.Errorf("the certificate is not valid before %s", leaf.NotBefore.Format(time.RFC3339))
	}
	c := &core.Certificate{
		Chain: encodeChain(pair.Certificate...), Key: encodeKey(pair.PrivateKey), Issuer: printable(leaf.Issuer.CommonName, 64),
		Obtained: now, Expires: leaf.NotAfter,
	}
	if len(c.Chain)+len(c.Key) > ingress.MaxChainBytes {
		return nil, tooLarge
	}
	return c, nil
}

// checkKey reports whether a key is safe, and cheap enough for a proxy that all teams share.
func checkKey(key crypto.PrivateKey) bool {
	switch k := key.(type) {
	case *ecdsa.PrivateKey:
		return k.Curve == elliptic.P256() || k.Curve == elliptic.P384()
	case *rsa.PrivateKey:
		// Go signs slowly unless there are two primes of about the same size.
		return k.N.BitLen() >= 2048 && len(k.Primes) == 2 && max(k.Primes[0].BitLen(), k.Primes[1].BitLen()) <= 2048+8
	case ed25519.PrivateKey:
		return true
	}
	return false
}

// printable shortens a text from outside, and removes what could control a terminal.
func printable(text string, maxBytes int) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, readable.Cut(text, maxBytes))
}

// newLocalRoot returns a certificate authority that can vouch only for names below .localhost, so that it is safe to trust.
func newLocalRoot(now time.Time) (*core.Certificate, error) {
	key, keyPEM := newKey()
	root := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "mezzo localhost CA " + rand.Text()[:6]},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC), // no wrong clock can spoil these
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		PermittedDNSDomainsCritical: true, PermittedDNSDomains: []string{"localhost"},
		ExcludedIPRanges: []*net.IPNet{
			{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 32)}, {IP: net.IPv6zero, Mask: net.CIDRMask(0, 128)},
		},
	}
	der, err := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	return &core.Certificate{Chain: encodeChain(der), Key: keyPEM, Obtained: now, Expires: root.NotAfter}, err
}

// issueLocal returns a certificate for a local name.
func issueLocal(now time.Time, root *core.Certificate, host string) (*core.Certificate, error) {
	now = now.Round(0) // visitors judge the dates by their wall clocks
	issuer, err := tls.X509KeyPair([]byte(root.Chain), []byte(root.Key))
	if err != nil {
		return nil, err
	}
	key, keyPEM := newKey()
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{Organization: []string{"mezzo"}}, DNSNames: []string{host},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(localLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, issuer.Leaf, key.Public(), issuer.PrivateKey)
	return &core.Certificate{
		Chain: encodeChain(der), Key: keyPEM, Issuer: issuer.Leaf.Subject.CommonName, Obtained: now, Expires: now.Add(localLifetime),
	}, err
}
