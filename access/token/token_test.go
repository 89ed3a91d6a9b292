package token_test

import (
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"mezzo/access"
	"mezzo/access/token"
	"mezzo/internal/errs"
)

var now = time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)

func TestContainer(t *testing.T) {
	key := token.ContainerKey(strings.Repeat("k", token.MinKeyBytes))
	c := access.Container{Framework: "f", Executor: "e", ID: "c"}
	text, err := key.Sign(c)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := key.Check(text); err != nil || got != c {
		t.Errorf("%+v, %v", got, err)
	}
	other := token.ContainerKey(strings.Repeat("x", token.MinKeyBytes))
	if got, err := other.Check(text); !errors.Is(err, errs.Invalid) {
		t.Errorf("another agent takes it: %+v, %v", got, err)
	}
	unsigned, err := jwt.NewWithClaims(jwt.SigningMethodNone, jwt.MapClaims{"cid": "c"}).SignedString(jwt.UnsafeAllowNoneSignatureType)
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"", "a.b.c", text[:len(text)-2], unsigned, strings.Repeat("a", token.MaxBytes+1)} {
		if got, err := key.Check(bad); !errors.Is(err, errs.Invalid) {
			t.Errorf("%.40s: %+v, %v", bad, got, err)
		}
	}
}

func TestCaller(t *testing.T) {
	seed := func(b byte) ed25519.PrivateKey {
		return ed25519.NewKeyFromSeed([]byte(strings.Repeat(string(b), ed25519.SeedSize)))
	}
	public := func(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }
	before, key, stranger := seed('a'), seed('b'), seed('c')
	keys := []ed25519.PublicKey{public(key), public(before)}
	ann := access.Caller{Principal: "ann", Level: access.Operator}
	for name, row := range map[string]struct {
		key  ed25519.PrivateKey
		at   time.Time
		want string // error; empty: it is ann
	}{
		"newest key": {key, now, ""},
		"key before": {before, now, ""},
		"expired":    {key, now.Add(2 * time.Hour), "expired"},
		"stranger":   {stranger, now, "not valid"},
	} {
		text, err := token.Sign(row.key, ann, "", now.Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		got, err := token.Check(keys, text, nil, row.at)
		switch {
		case row.want == "" && (err != nil || got != ann):
			t.Errorf("%s: %+v, %v", name, got, err)
		case row.want != "" && (!errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%s: %+v, %v, want %s", name, got, err, row.want)
		}
	}
	// A public key must not pass for the secret of a symmetric signature.
	forged, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"sub": "ann", "exp": now.Add(time.Hour).Unix()}).SignedString([]byte(public(key)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := token.Check(keys, forged, nil, now); !errors.Is(err, errs.Invalid) {
		t.Errorf("a forged token is %+v, %v", got, err)
	}
}

func FuzzCheck(f *testing.F) {
	key := token.ContainerKey(strings.Repeat("k", token.MinKeyBytes))
	good, err := key.Sign(access.Container{ID: "c"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add("eyJhbGciOiJub25lIn0.e30.")
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := key.Check(text); err == nil && c.ID != "c" {
			t.Errorf("%q opens %+v", text, c)
		}
	})
}

// TestForOneAgent: an agent can't use the token that it receives, neither at masters nor at other agents.
func TestForOneAgent(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	now := time.Now()
	text, err := token.Sign(key, access.Caller{Principal: "ann"}, "h1", now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	is := func(own string) func(string) bool { return func(name string) bool { return name == own } }
	for at, isOwn := range map[string]func(string) bool{"h1": is("h1"), "h2": is("h2"), "a master": nil} {
		if _, err := token.Check([]ed25519.PublicKey{public}, text, isOwn, now); (err == nil) != (at == "h1") {
			t.Errorf("at %s: %v", at, err)
		}
	}
}
