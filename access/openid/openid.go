// Package openid lets people log in with the account that they have at their organization, through OpenID
// Connect.
//
// The provider is needed only to log in. All later requests have a token of the cluster, so masters and agents
// keep working while the provider is down:
//
//	mezzo login ── 1 which provider? ─────────▶ master
//	mezzo login ── 2 the person signs in ─────▶ provider, which returns an ID token
//	mezzo login ── 3 the ID token ────────────▶ master, which checks it and returns a token of the cluster
package openid

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
	"golang.org/x/time/rate"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mezzo/teams"
	"mezzo/internal/liveness"
)

// Client holds the public settings that a program needs to get an ID token that the masters accept.
type Client struct {
	Issuer string   `json:"issuer"`    // URL of the provider; empty if single sign-on is disabled
	ID     string   `json:"client_id"` // this cluster's client ID at the provider
	Scopes []string `json:"scopes"`    // the scopes to ask for
}

// Config describes the provider, and maps its users to principals and access levels.
type Config struct {
	Client
	PrincipalClaim string // the claim that names the person
	GroupsClaim    string // the claim that lists the person's groups
	// Access lists "GROUP=LEVEL" entries. The group * contains all users of the provider. A person gets the highest
	// level of their groups, and can't log in without one.
	Access []string
}

// Default returns a Config without a provider.
func Default() Config {
	return Config{Client: Client{Scopes: []string{oidc.ScopeOpenID, "email", "profile"}}, PrincipalClaim: "email", GroupsClaim: "groups"}
}

// Provider checks ID tokens. It is safe for concurrent use.
type Provider struct {
	cfg    Config
	host   string                  // the host in cfg.Issuer
	levels map[string]access.Level // cfg.Access, by group
	http   *http.Client            // fetches the provider's description and keys
	codes  *codeClient             // exchanges the codes of browsers

	discovered atomic.Pointer[discovery] // nil until OIDC discovery has succeeded
}

// discovery is what a provider publishes about itself.
type discovery struct {
	verifier *oidc.IDTokenVerifier
	endpoint oauth2.Endpoint
}

// New checks cfg and returns its Provider, or nil if none is configured. It does not contact the provider, so that a
// master can start while the provider is down.
//
// Errors: errs.Invalid, naming the flag.
func New(cfg Config) (*Provider, error) {
	if cfg.Issuer == "" && cfg.ID == "" && len(cfg.Access) == 0 {
		return nil, nil
	}
	u, err := url.Parse(cfg.Issuer)
	if err != nil || u.Host == "" || !isSecureURL(u) {
		return nil, fmt.Errorf("--oidc_issuer is %q: want the provider's URL, which begins with https://: %w", cfg.Issuer, errs.Invalid)
	}
	if cfg.ID == "" || len(cfg.Access) == 0 {
		return nil, fmt.Errorf("--oidc_issuer needs --oidc_client_id and --oidc_access: %w", errs.Invalid)
	}
	p := &Provider{
		cfg: cfg, host: u.Hostname(), levels: map[string]access.Level{},
		http: &http.Client{Timeout: requestTimeout, Transport: limitedTransport{
			requests: rate.NewLimiter(requestsPerSecond, requestBurst), base: liveness.ExternalTransport(nil),
		}},
		codes: newCodeClient(),
	}
	for _, entry := range cfg.Access {
		i := strings.LastIndexByte(entry, '=')
		if i <= 0 {
			return nil, fmt.Errorf("--oidc_access has %q: want GROUP=LEVEL: %w", entry, errs.Invalid)
		}
		if p.levels[entry[:i]], err = access.ParseLevel(entry[i+1:]); err != nil {
			return nil, fmt.Errorf("--oidc_access: %w", err)
		}
	}
	return p, nil
}

// Client returns the settings that programs need to get an ID token.
func (p *Provider) Client() Client { return p.cfg.Client }

// Person is somebody for whom the provider vouches.
type Person struct {
	access.Caller
	Groups []string // all of the person's groups at the provider
}

// Login verifies an ID token and returns the person that it was issued to. If that person may not log in for lack of an access
// level, it returns their principal without groups, together with the error.
//
// Errors: errs.Unavailable if the provider has never answered; errs.Invalid.
func (p *Provider) Login(ctx context.Context, idToken string) (Person, error) {
	d, err := p.discover(ctx)
	if err != nil {
		return Person{}, err
	}
	var claims map[string]any
	t, err := d.verifier.Verify(ctx, idToken)
	if err == nil {
		err = t.Claims(&claims)
	}
	if err != nil {
		return Person{}, fmt.Errorf("the ID token is not valid here: %.300s: %w", err.Error(), errs.Invalid)
	}
	principal, err := p.principal(claims)
	if err != nil {
		return Person{}, err
	}
	person, groups := Person{Caller: access.Caller{Principal: principal}}, p.groups(claims)
	if person.Level = p.level(groups); person.Level == "" {
		return person, fmt.Errorf("%s is in no group that the masters' --oidc_access lists: %w", principal, errs.Invalid)
	}
	person.Groups = groups
	return person, nil
}

// discover returns the provider's description. It asks the provider until that has answered once.
func (p *Provider) discover(ctx context.Context) (*discovery, error) {
	if p.discovered.Load() == nil {
		found, err := oidc.NewProvider(oidc.ClientContext(ctx, p.http), p.cfg.Issuer)
		if err != nil {
			return nil, p.unavailable(err)
		}
		p.discovered.CompareAndSwap(nil, &discovery{found.Verifier(&oidc.Config{ClientID: p.cfg.ID}), found.Endpoint()})
	}
	return p.discovered.Load(), nil
}

func (p *Provider) unavailable(err error) error {
	return fmt.Errorf("the master can't use the provider %s: %.300s: %w", p.cfg.Issuer, err.Error(), errs.Unavailable)
}

// maxNameBytes is the length of the longest e-mail address.
const maxNameBytes = 254

// principal derives a person's principal from the claims. It always contains an @, so that an account named root
// or spark at the provider can't act as the cluster's principal of that name.
func (p *Provider) principal(claims map[string]any) (string, error) {
	name, _ := claims[p.cfg.PrincipalClaim].(string)
	// A slash is forbidden because principals get the role of their name, and the role web/x belongs
	// to the principal web.
	unusable := func(r rune) bool { return unicode.IsControl(r) || r == '/' }
	_, isGroup := teams.GroupOf(name)
	isReserved := isGroup || teams.Of(name+"@") != ""
	if name == "" || len(name) > maxNameBytes || isReserved || strings.ContainsFunc(name, unusable) {
		return "", fmt.Errorf("the ID token has no usable claim %q: check --oidc_principal_claim and --oidc_scopes: %w",
			p.cfg.PrincipalClaim, errs.Invalid)
	}
	if p.cfg.PrincipalClaim != "email" {
		return name + "@" + p.host, nil
	}
	if fmt.Sprint(claims["email_verified"]) != "true" || !strings.Contains(name, "@") { // providers send true or "true"
		return "", fmt.Errorf("the provider has not verified the address %q: verify it there, or set --oidc_principal_claim: %w",
			name, errs.Invalid)
	}
	return name, nil
}

// groups returns a person's groups. A provider may send a single group without a list.
func (p *Provider) groups(claims map[string]any) (names []string) {
	groups, isList := claims[p.cfg.GroupsClaim].([]any)
	if !isList {
		groups = []any{claims[p.cfg.GroupsClaim]}
	}
	for _, g := range groups {
		if name, ok := g.(string); ok {
			names = append(names, name)
		}
	}
	return names
}

// level returns the highest access level of a person's groups; empty if none has one.
func (p *Provider) level(groups []string) access.Level {
	// access.Levels is in ascending order. A group without a level has index -1, so it never wins.
	best := p.levels["*"]
	for _, name := range groups {
		if slices.Index(access.Levels, p.levels[name]) > slices.Index(access.Levels, best) {
			best = p.levels[name]
		}
	}
	return best
}
