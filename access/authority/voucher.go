package authority

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"slices"
)

// Voucher proves that a certificate request comes from the owner of an earlier certificate, even an expired one.
// It lets a machine keep its ID when it joins again. The machine still needs a join token.
type Voucher struct {
	Certificate []byte `json:"certificate"` // the earlier certificate, in DER
	Signature   []byte `json:"signature"`   // signature of the request, made with that certificate's key
}

// Vouch returns the Voucher for a certificate request of this machine.
func (i *Identity) Vouch(request []byte) (*Voucher, error) {
	signature, err := crypto.SignMessage(i.pair.PrivateKey.(crypto.Signer), rand.Reader, request, crypto.SHA256)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate request: %w", err)
	}
	return &Voucher{Certificate: i.pair.Leaf.Raw, Signature: signature}, nil
}

// Recognize returns the machine that vouches for a certificate request. It returns false unless one
// of the authority's roots issued v's certificate, and that certificate's key signed the request. v
// may be nil. Recognize checks neither expiry nor revocation; Sign rejects a revoked machine.
func (a *Authority) Recognize(v *Voucher, request []byte) (Machine, bool) {
	if v == nil {
		return Machine{}, false
	}
	c, err := x509.ParseCertificate(v.Certificate)
	issuedBy := func(r root) bool { return c.CheckSignatureFrom(r.certificate) == nil }
	if err != nil || !slices.ContainsFunc(a.roots, issuedBy) || c.CheckSignature(x509.ECDSAWithSHA256, request, v.Signature) != nil {
		return Machine{}, false
	}
	return MachineOf(c)
}
