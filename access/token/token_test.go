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
	"mezzo/api/errs"
)

var now = time.Date(2026, 12, 17, 12, 0, 0, 0, time.UTC)

// TestContainer checks that a container's token is accepted only with the key that signed it, and
// that malformed, unsigned and oversized tokens are rejected.
func TestContainer(t *testing.T) {
	key := token.ContainerKey(strings.Repeat("k", token.MinKeyBytes))
	c := access.Container{Framework: "f", Executor: "e", ID: "c"}
	text, err := key.Sign(c)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := key.Check(text); err != nil || got != c {
		t.Errorf("Check = %+v, %v, want the signed container", got, err)
	}
	other := token.ContainerKey(strings.Repeat("x", token.MinKeyBytes))
	if got, err := other.Check(text); !errors.Is(err, errs.Invalid) {
		t.Errorf("Check with another key = %+v, %v, want errs.Invalid", got, err)
	}
	unsigned, err := jwt.NewWithClaims(jwt.SigningMethodNone, jwt.MapClaims{"cid": "c"}).SignedString(jwt.UnsafeAllowNoneSignatureType)
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"", "a.b.c", text[:len(text)-2], unsigned, strings.Repeat("a", token.MaxBytes+1)} {
		if got, err := key.Check(bad); !errors.Is(err, errs.Invalid) {
			t.Errorf("Check(%.40q) = %+v, %v, want errs.Invalid", bad, got, err)
		}
	}
}

// TestCaller checks that a login token is accepted if any trusted key signed it and it has not
// expired.
func TestCaller(t *testing.T) {
	newKey := func(b byte) ed25519.PrivateKey {
		return ed25519.NewKeyFromSeed([]byte(strings.Repeat(string(b), ed25519.SeedSize)))
	}
	public := func(k ed25519.PrivateKey) ed25519.PublicKey { return k.Public().(ed25519.PublicKey) }
	previous := newKey('a')
	key := newKey('b')
	unknown := newKey('c')
	keys := []ed25519.PublicKey{public(key), public(previous)}
	ann := access.Caller{Principal: "ann", Level: access.Operator}
	for name, row := range map[string]struct {
		key  ed25519.PrivateKey
		at   time.Time // when the token, which is valid for an hour, is checked
		want string    // substring of the expected error, or "" for success
	}{
		"newest key":   {key, now, ""},
		"previous key": {previous, now, ""},
		"expired":      {key, now.Add(2 * time.Hour), "expired"},
		"unknown key":  {unknown, now, "not valid"},
	} {
		// The token is not restricted to one agent (""), so Check needs no agent names (nil).
		text, err := token.Sign(row.key, ann, "", now.Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		got, err := token.Check(keys, text, nil, row.at)
		switch {
		case row.want == "" && (err != nil || got != ann):
			t.Errorf("%s: Check = %+v, %v, want %+v", name, got, err, ann)
		case row.want != "" && (!errors.Is(err, errs.Invalid) || !strings.Contains(err.Error(), row.want)):
			t.Errorf("%s: %+v, %v, want %s", name, got, err, row.want)
		}
	}
	// Algorithm confusion: a token that uses the public key as an HMAC secret must be rejected.
	forged, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"sub": "ann", "exp": now.Add(time.Hour).Unix()}).
		SignedString([]byte(public(key)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := token.Check(keys, forged, nil, now); !errors.Is(err, errs.Invalid) {
		t.Errorf("Check(forged token) = %+v, %v, want errs.Invalid", got, err)
	}
}

// FuzzCheck checks that mutating a container's token never yields a valid token for another
// container.
func FuzzCheck(f *testing.F) {
	key := token.ContainerKey(strings.Repeat("k", token.MinKeyBytes))
	good, err := key.Sign(access.Container{ID: "c"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add("eyJhbGciOiJub25lIn0.e30.") // header {"alg":"none"}, payload {}, no signature
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := key.Check(text); err == nil && c.ID != "c" {
			t.Errorf("%q was accepted for %+v", text, c)
		}
	})
}

// TestForOneAgent checks that a token issued for one agent is valid only there, so that the agent
// can't replay it to masters or other agents.
func TestForOneAgent(t *testing.T) {
	public, key, _ := ed25519.GenerateKey(nil)
	now := time.Now()
	text, err := token.Sign(key, access.Caller{Principal: "ann"}, "h1", now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	// An agent passes Check a function that recognizes its own names. A master passes nil.
	agentNamed := func(ownName string) func(string) bool { return func(name string) bool { return name == ownName } }
	for server, isOwnName := range map[string]func(string) bool{"h1": agentNamed("h1"), "h2": agentNamed("h2"), "a master": nil} {
		_, err := token.Check([]ed25519.PublicKey{public}, text, isOwnName, now)
		if accepted, want := err == nil, server == "h1"; accepted != want {
			t.Errorf("at %s: accepted = %v (%v), want %v", server, accepted, err, want)
		}
	}
}

// TestForOneMachine checks that a token for one agent does not work at another machine with the same name.
func TestForOneMachine(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	text, err := token.Sign(private, access.Caller{Principal: "ann"}, "host1", now.Add(time.Hour), "machine:a")
	if err != nil {
		t.Fatal(err)
	}
	for machine, want := range map[string]bool{"machine:a": true, "machine:b": false} {
		_, err := token.Check([]ed25519.PublicKey{public}, text, func(name string) bool { return name == "host1" || name == machine }, now)
		if (err == nil) != want {
			t.Errorf("at %s: got %v, want accepted=%t", machine, err, want)
		}
	}
}

func TestTokenFromWrongClock(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	keys := []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}
	for ahead, valid := range map[time.Duration]bool{8 * time.Hour: true, 365 * 24 * time.Hour: false} {
		text, err := token.Sign(key, access.Caller{Principal: "ann"}, "", now.Add(ahead+12*time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := token.Check(keys, text, nil, now); (err == nil) != valid {
			t.Errorf("a token from a clock that was %v ahead: %v", ahead, err)
		}
	}
}
