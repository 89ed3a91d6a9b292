package authority

import (
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"mezzo/internal/errs"
)

// sealed is an authority in its stored form: JSON, so that later versions can add fields.
type sealed struct {
	// Open is a description. It is not encrypted, but it is authenticated with Secrets, so that
	// nobody can change it.
	Open json.RawMessage `json:"open,omitempty"`
	// Secrets are the private parts of the roots, in their order, encrypted.
	Secrets []byte `json:"secrets"`

	// Until December 2026 the file of a master had these fields instead of Open.
	Root       []byte `json:"root,omitempty"`       // certificate, DER
	Generation uint64 `json:"generation,omitempty"` // counted rotations of both join tokens
	Nonce      []byte `json:"nonce,omitempty"`
}

// description has the fields of Authority that are not secret.
type description struct {
	Version     uint64          `json:"version"`
	Roots       [][]byte        `json:"roots"` // certificates, DER
	Signer      int             `json:"signer"`
	Stepped     time.Time       `json:"stepped,omitzero"`
	Notice      time.Duration   `json:"notice,omitempty"`
	Skipping    bool            `json:"skipping,omitempty"`
	Generations map[Kind]uint64 `json:"generations"`
	Masters     []Seat          `json:"masters,omitempty"`
	Revoked     []Revocation    `json:"revoked,omitempty"`
}

// private has the secrets of a root.
type private struct {
	Secret []byte `json:"secret"`
	Key    []byte `json:"key"` // SEC 1, DER
}

// Seal returns the authority with its secrets encrypted.
func (a *Authority) Seal(k LockKey) ([]byte, error) {
	d := description{
		Version: a.version, Signer: a.signer, Stepped: a.stepped, Notice: a.notice, Skipping: a.skipping,
		Generations: a.generations, Masters: a.masters, Revoked: a.revoked,
	}
	var secrets []private
	for _, r := range a.roots {
		key, err := x509.MarshalECPrivateKey(r.key)
		if err != nil {
			return nil, fmt.Errorf("seal the authority: %w", err)
		}
		d.Roots, secrets = append(d.Roots, r.certificate.Raw), append(secrets, private{r.secret[:], key})
	}
	open, err := json.Marshal(d)
	if err != nil {
		return nil, fmt.Errorf("seal the authority: %w", err)
	}
	plain, err := json.Marshal(secrets)
	if err != nil {
		return nil, fmt.Errorf("seal the authority: %w", err)
	}
	s := sealed{Open: open}
	if s.Secrets, err = k.Seal(nameOf(open), plain); err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// nameOf returns the name under which the secrets of an authority are sealed.
func nameOf(open []byte) string { return "the authority " + string(open) }

// Open decrypts and decodes an authority that Seal encoded.
//
// Errors: errs.Corrupt if the key is wrong or the text was changed.
func Open(text []byte, k LockKey) (*Authority, error) {
	var s sealed
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, damaged(err)
	}
	if s.Open == nil {
		return s.openFirst(k)
	}
	plain, err := k.Open(nameOf(s.Open), s.Secrets)
	if err != nil {
		return nil, damaged(errOtherKey)
	}
	var d description
	var secrets []private
	if err := json.Unmarshal(s.Open, &d); err != nil {
		return nil, damaged(err)
	}
	if err := json.Unmarshal(plain, &secrets); err != nil {
		return nil, damaged(err)
	}
	if len(d.Roots) != len(secrets) || d.Signer < 0 || d.Signer >= len(d.Roots) {
		return nil, damaged(errIncomplete)
	}
	a := &Authority{
		version: d.Version, signer: d.Signer, stepped: d.Stepped, notice: d.Notice, skipping: d.Skipping,
		generations: d.Generations, masters: d.Masters, revoked: d.Revoked,
	}
	if a.generations == nil {
		a.generations = map[Kind]uint64{}
	}
	for i, p := range secrets {
		r, err := openRoot(d.Roots[i], p.Secret, p.Key)
		if err != nil {
			return nil, err
		}
		a.roots = append(a.roots, r)
	}
	return a, nil
}

var (
	errOtherKey   = errors.New("this master has another key, or the record was changed")
	errIncomplete = errors.New("a part is missing")
)

func damaged(err error) error { return fmt.Errorf("open the authority: %w: %w", err, errs.Corrupt) }

func openRoot(certificate, secret, key []byte) (r root, err error) {
	if len(secret) != len(r.secret) {
		return r, damaged(errIncomplete)
	}
	copy(r.secret[:], secret)
	if r.key, err = x509.ParseECPrivateKey(key); err == nil {
		r.certificate, err = x509.ParseCertificate(certificate)
	}
	if err != nil {
		return r, damaged(err)
	}
	return r, nil
}

// openFirst opens an authority in the format that was used until December 2026.
func (s *sealed) openFirst(k LockKey) (*Authority, error) {
	lock, err := k.cipher()
	if err != nil {
		return nil, err
	}
	if len(s.Nonce) != lock.NonceSize() {
		return nil, damaged(errIncomplete)
	}
	authenticated := binary.BigEndian.AppendUint64(s.Root[:len(s.Root):len(s.Root)], s.Generation)
	secrets, err := lock.Open(nil, s.Nonce, s.Secrets, authenticated)
	if err != nil {
		return nil, damaged(errOtherKey)
	}
	const size = len(root{}.secret)
	r, err := openRoot(s.Root, secrets[:min(size, len(secrets))], secrets[min(size, len(secrets)):])
	if err != nil {
		return nil, err
	}
	return &Authority{version: 1, roots: []root{r}, generations: map[Kind]uint64{Master: s.Generation, Agent: s.Generation}}, nil
}
