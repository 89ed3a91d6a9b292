package openid

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"mezzo/api/errs"
	"mezzo/api/mezzo/web"
)

// Browsers use the authorization code flow with PKCE (RFC 7636). The page keeps the state and the verifier
// meanwhile, so one master can begin a sign-on and another can finish it.

// BeginSignOn returns the provider's address for a browser, which the provider then sends back to redirectURI.
//
// Errors: errs.Unavailable if the provider has never answered.
func (p *Provider) BeginSignOn(ctx context.Context, redirectURI string) (web.SignOn, error) {
	client, err := p.oauthClient(ctx, redirectURI)
	if err != nil {
		return web.SignOn{}, err
	}
	s := web.SignOn{State: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	s.URL = client.AuthCodeURL(s.State, oauth2.S256ChallengeOption(s.Verifier))
	return s, nil
}

// FinishSignOn exchanges the provider's code for an ID token, and returns what Login returns for it. from
// is the browser's address.
//
// Errors: errs.Unavailable, also after too many sign-ons from that address; errs.Invalid.
func (p *Provider) FinishSignOn(ctx context.Context, from netip.Addr, l web.Login) (Person, error) {
	if !p.codes.allow(from) {
		return Person{}, fmt.Errorf("too many sign-ons come from your address; try again in a second: %w", errs.Unavailable)
	}
	client, err := p.oauthClient(ctx, l.RedirectURI)
	if err != nil {
		return Person{}, err
	}
	tokens, err := client.Exchange(oidc.ClientContext(ctx, p.codes.http), l.Code, oauth2.VerifierOption(l.Verifier))
	if _, refused := errors.AsType[*oauth2.RetrieveError](err); refused {
		return Person{}, fmt.Errorf("the provider refused the sign-on: %.300s: %w", err.Error(), errs.Invalid)
	}
	if err != nil {
		return Person{}, p.unavailable(err)
	}
	idToken, _ := tokens.Extra("id_token").(string)
	if idToken == "" {
		return Person{}, fmt.Errorf("the provider sent no ID token: the masters' --oidc_scopes must include openid: %w", errs.Invalid)
	}
	return p.Login(ctx, idToken)
}

func (p *Provider) oauthClient(ctx context.Context, redirectURI string) (*oauth2.Config, error) {
	d, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	client := &oauth2.Config{ClientID: p.cfg.ID, Scopes: p.cfg.Scopes, Endpoint: d.endpoint, RedirectURL: redirectURI}
	client.Endpoint.AuthStyle = oauth2.AuthStyleInParams // a public client has no secret
	return client, nil
}
