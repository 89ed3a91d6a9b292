package openid_test

import (
	"fmt"
	"strings"
	"testing"

	"mezzo/access/openid"
	"mezzo/access/openid/openidtest"
	"mezzo/internal/errs"
)

// TestLogin checks that only ID tokens that the provider issued for this cluster are accepted, and
// that the caller gets the highest level of their groups. A second provider forges a token. The last
// rows check invalid configurations.
func TestLogin(t *testing.T) {
	type claims = map[string]any
	ours, forger := openidtest.Start(t), openidtest.Start(t)
	unsigned := "eyJhbGciOiJub25lIn0." + strings.Split(ours.Token(nil), ".")[1] + "." // {"alg":"none"}
	for _, row := range []struct {
		token, want string
		change      func(*openid.Config)
	}{
		{token: ours.Token(nil), want: "ann@example.org is framework"},
		{token: ours.Token(claims{"groups": []any{"dev", 7, "ops", "sales"}}), want: "is operator"},
		{token: ours.Token(claims{"groups": "ops"}), want: "is operator"},
		{token: ours.Token(claims{"groups": nil}), want: "is in no group"},
		{token: ours.Token(claims{"email_verified": false}), want: "has not verified"},
		{token: ours.Token(claims{"email_verified": nil}), want: "has not verified"},
		{token: ours.Token(claims{"email": "root"}), want: "has not verified"},
		{token: ours.Token(claims{"email": nil}), want: `no usable claim "email"`},
		{token: ours.Token(claims{"aud": "wiki"}), want: "expected audience"},
		{token: ours.Token(claims{"exp": 1}), want: "expired"},
		{token: forger.Token(claims{"iss": ours.URL}), want: "signature"},
		{token: ours.Token(claims{"email": "web/x@example.org"}), want: "no usable claim"},
		{token: unsigned, want: "not valid here"},
		{ours.Token(claims{"sub": "root"}), "root@127.0.0.1 is framework", func(c *openid.Config) { c.PrincipalClaim = "sub" }},
		{ours.Token(nil), "is viewer", func(c *openid.Config) { c.Access = []string{"*=viewer"} }},
		{ours.Token(nil), "can't use the provider", func(c *openid.Config) { c.Issuer = "http://127.0.0.1:1" }},
		{"", "begins with https", func(c *openid.Config) { c.Issuer = "http://sso.example.org" }},
		{"", "needs --oidc_client_id", func(c *openid.Config) { c.ID = "" }},
		{"", "want GROUP=LEVEL", func(c *openid.Config) { c.Access = []string{"admin"} }},
	} {
		cfg := openid.Default()
		cfg.Issuer, cfg.ID, cfg.Access = ours.URL, openidtest.ClientID, []string{"dev=framework", "ops=operator"}
		if row.change != nil {
			row.change(&cfg)
		}
		if got := login(t, cfg, row.token); !strings.Contains(got, row.want) {
			t.Errorf("got %q, want %q", got, row.want)
		}
	}
}

// login tries to log in with token, and returns "PRINCIPAL is LEVEL" or the text of the error.
func login(t *testing.T, cfg openid.Config, token string) string {
	p, err := openid.New(cfg)
	if err != nil {
		return errs.Text(err)
	}
	c, err := p.Login(t.Context(), token)
	if err != nil {
		return errs.Text(err)
	}
	return fmt.Sprintf("%s is %s", c.Principal, c.Level)
}
