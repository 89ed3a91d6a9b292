package authority_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"strings"
	"testing"

	"mezzo/access/authority"
	"mezzo/api/errs"
)

// FuzzParseToken checks that every token that parses survives a round trip through String, and that
// errors do not echo the input, which may be a secret.
func FuzzParseToken(f *testing.F) {
	a, err := authority.New()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(a.Token(authority.Agent, tomorrow).String())
	f.Add(strings.ToUpper(a.Token(authority.Master, tomorrow).String()))
	f.Add("mezzo-agent--")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := authority.ParseToken(text)
		if err != nil {
			// A short input, such as "token", can occur in the error text by coincidence.
			echoesInput := len(text) > 20 && strings.Contains(err.Error(), text)
			if !errors.Is(err, errs.Invalid) || echoesInput {
				t.Errorf("got %v, want errs.Invalid without the input", err)
			}
			return
		}
		again, err := authority.ParseToken(token.String())
		if err != nil || again != token {
			t.Errorf("%q became %q: %v", text, token, err)
		}
	})
}

// FuzzMachineOf checks that MachineOf accepts only subjects that mezzo could have issued: the
// organization "mezzo", exactly one valid kind, and a valid ID.
func FuzzMachineOf(f *testing.F) {
	f.Add("mezzo", "agent", "7f3a", "")
	f.Add("mezzo", "master", "a/../b", "master")
	f.Add("other", "master", "m1", "")
	f.Fuzz(func(t *testing.T, organization, unit, name, secondUnit string) {
		s := pkix.Name{Organization: []string{organization}, OrganizationalUnit: []string{unit}, CommonName: name}
		if secondUnit != "" {
			s.OrganizationalUnit = append(s.OrganizationalUnit, secondUnit)
		}
		m, ok := authority.MachineOf(&x509.Certificate{Subject: s})
		if !ok {
			return
		}
		// The only organizational unit is the machine's kind, and the common name is its ID.
		validKind := secondUnit == "" && string(m.Kind) == unit && (unit == "agent" || unit == "master")
		validID := m.ID == name && name != "" && !strings.ContainsAny(name, "/\x00")
		if organization != "mezzo" || !validKind || !validID {
			t.Errorf("subject %v was accepted as %v", s, m)
		}
	})
}

// FuzzOpen checks that Open never panics and that all its errors are errs.Corrupt.
func FuzzOpen(f *testing.F) {
	a, err := authority.New()
	if err != nil {
		f.Fatal(err)
	}
	text, err := a.Seal(authority.SealKey{})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(text))
	f.Add(`{"open":{},"secrets":""}`)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := authority.Open([]byte(text), authority.SealKey{}); err != nil && !errors.Is(err, errs.Corrupt) {
			t.Errorf("got %v, want errs.Corrupt", err)
		}
	})
}
