// Package sitetest is a site's own certificate authority, for tests.
package sitetest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"mezzo/access/site"
)

// Authority has a root, and an intermediate authority that signs certificates, as at most sites.
type Authority struct {
	File string // path of the root's certificate

	tb     testing.TB
	signer pair
}

type pair struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// New returns a new authority.
func New(tb testing.TB) *Authority {
	a := &Authority{tb: tb}
	for _, name := range []string{"root", "intermediate"} {
		a.signer = a.sign(&x509.Certificate{
			Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		})
		if a.File == "" {
			a.File = a.write("CERTIFICATE", a.signer.certificate.Raw)
		}
	}
	return a
}

// Issue returns the files of a new certificate for 127.0.0.1. kind is "master" or "agent" for a machine
// that may join, and empty otherwise.
func (a *Authority) Issue(kind, name string) site.Files {
	subject := pkix.Name{CommonName: name}
	if kind != "" {
		subject.Organization, subject.OrganizationalUnit = []string{"mezzo"}, []string{kind}
	}
	p := a.sign(&x509.Certificate{Subject: subject, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	key, err := x509.MarshalPKCS8PrivateKey(p.key)
	a.must(err)
	return site.Files{
		Authority: a.File, Certificate: a.write("CERTIFICATE", p.certificate.Raw, a.signer.certificate.Raw), Key: a.write("PRIVATE KEY", key),
	}
}

// sign returns a certificate with a new key. The first one signs itself.
func (a *Authority) sign(template *x509.Certificate) pair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.must(err)
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	signer := cmp.Or(a.signer, pair{template, key})
	der, err := x509.CreateCertificate(rand.Reader, template, signer.certificate, key.Public(), signer.key)
	a.must(err)
	certificate, err := x509.ParseCertificate(der)
	a.must(err)
	return pair{certificate, key}
}

// write returns the path of a new PEM file.
func (a *Authority) write(kind string, blocks ...[]byte) string {
	var text []byte
	for _, der := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
	}
	path := filepath.Join(a.tb.TempDir(), "pem")
	a.must(os.WriteFile(path, text, 0o600))
	return path
}

func (a *Authority) must(err error) {
	a.tb.Helper()
	if err != nil {
		a.tb.Fatal(err)
	}
}
