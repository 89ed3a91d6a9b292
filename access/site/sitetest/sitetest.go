// Package sitetest provides a certificate authority for tests. It stands in for the CA of the
// organization that runs a cluster; see package site.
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

// Authority consists of a root CA and an intermediate CA that signs the certificates, as is common
// in organizations.
type Authority struct {
	File string // path of the root's certificate

	tb     testing.TB
	signer keyPair // the intermediate CA, once New has returned
}

type keyPair struct {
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
		if name == "root" {
			a.File = a.writePEM("CERTIFICATE", a.signer.certificate.Raw)
		}
	}
	return a
}

// Issue returns the files of a new certificate for 127.0.0.1. kind is "master" or "agent" for a machine
// that may join, and empty otherwise.
func (a *Authority) Issue(kind, name string) site.Files {
	subject := pkix.Name{CommonName: name}
	if kind != "" {
		subject.Organization = []string{"mezzo"}
		subject.OrganizationalUnit = []string{kind}
	}
	p := a.sign(&x509.Certificate{Subject: subject, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	key, err := x509.MarshalPKCS8PrivateKey(p.key)
	a.must(err)
	return site.Files{
		Authority: a.File, Certificate: a.writePEM("CERTIFICATE", p.certificate.Raw, a.signer.certificate.Raw),
		Key: a.writePEM("PRIVATE KEY", key),
	}
}

// sign generates a key and a certificate for it. The certificate is self-signed if there is no
// signer yet, which is how New creates the root.
func (a *Authority) sign(template *x509.Certificate) keyPair {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.must(err)
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().Add(24 * time.Hour)
	signer := cmp.Or(a.signer, keyPair{template, key})
	der, err := x509.CreateCertificate(rand.Reader, template, signer.certificate, key.Public(), signer.key)
	a.must(err)
	certificate, err := x509.ParseCertificate(der)
	a.must(err)
	return keyPair{certificate, key}
}

// writePEM writes the DER blocks to a temporary PEM file and returns its path.
func (a *Authority) writePEM(kind string, blocks ...[]byte) string {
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
