// Package token issues and verifies the bearer tokens that callers present instead of a password.
// They are JSON Web Tokens, for compatibility with programs written for Mesos.
//
// There are two kinds. An agent gives each container a token that grants access to that container
// only, signed with the agent's ContainerKey. Masters issue a token to each person or program that
// logs in (see Sign). Agents verify it with the masters' public keys, without contacting a master.
//
//mezzo:pure package
package token

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/api/mesos/ids"
)

// MaxBytes is the maximum length of a token. Longer ones are refused without being parsed.
const MaxBytes = 8 << 10

// MaxLife is how far in the future a token or ticket may expire. It is the longest lifetime that masters give, plus the error of a
// clock in the wrong time zone. So a token from a clock that was years ahead stops working when that clock is corrected.
const MaxLife = (24 + 14) * time.Hour

// MinKeyBytes is the minimum length of a ContainerKey. It equals the length of the signature.
const MinKeyBytes = 32

// ContainerKey signs and checks the tokens of one agent's containers.
type ContainerKey []byte

// containerClaims are the claims in a container's token. They have the same names as in Mesos.
type containerClaims struct {
	jwt.RegisteredClaims
	Framework string `json:"fid"`
	Executor  string `json:"eid"`
	Container string `json:"cid"`
}

// Sign returns the token of a container. The token does not expire, so whenever it is presented, the
// agent must check that the container still exists.
func (k ContainerKey) Sign(c access.Container) (string, error) {
	claims := containerClaims{Framework: string(c.Framework), Executor: string(c.Executor), Container: string(c.ID)}
	text, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(k))
	if err != nil {
		return "", fmt.Errorf("sign a container's token: %w", err)
	}
	return text, nil
}

// MustSign is like Sign, but panics on an error. Signing with a key in memory is not expected to fail.
func (k ContainerKey) MustSign(c access.Container) string {
	text, err := k.Sign(c)
	if err != nil {
		panic(err)
	}
	return text
}

// Check verifies a token and returns the container that it was issued for.
//
// Errors: errs.Invalid.
func (k ContainerKey) Check(text string) (access.Container, error) {
	var claims containerClaims
	if err := parse(text, &claims, jwt.SigningMethodHS256, []byte(k), time.Time{}); err != nil {
		return access.Container{}, err
	}
	if claims.Container == "" {
		return access.Container{}, fmt.Errorf("the token names no container: %w", errs.Invalid)
	}
	return access.Container{
		Framework: ids.FrameworkID(claims.Framework), Executor: ids.ExecutorID(claims.Executor), ID: ids.ContainerID(claims.Container),
	}, nil
}

// callerClaims are the claims in the token of a person or program that logged in.
type callerClaims struct {
	jwt.RegisteredClaims
	Level      string `json:"access,omitempty"`
	Generation uint64 `json:"gen,omitempty"`
	Local      bool   `json:"local,omitempty"`
	Login      string `json:"login,omitempty"`
}

// Sign returns a token that identifies caller c until the given time. If agent is not empty, the
// token is valid only at the agent with this host name or address, so that a compromised agent can't
// use it anywhere else. If machines are given too (see authority.Audience), the agent must be one of them.
func Sign(key ed25519.PrivateKey, c access.Caller, agent string, expires time.Time, machines ...string) (string, error) {
	claims := callerClaims{
		RegisteredClaims: jwt.RegisteredClaims{ID: c.Session, Subject: c.Principal, ExpiresAt: jwt.NewNumericDate(expires)},
		Level:            string(c.Level),
		Generation:       c.Generation,
		Local:            c.Local,
		Login:            c.Login,
	}
	if agent != "" {
		claims.Audience = append(jwt.ClaimStrings{agent}, machines...)
	}
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(key)
	if err != nil {
		return "", fmt.Errorf("sign a token: %w", err)
	}
	return text, nil
}

// Check verifies a token and returns the caller that it was issued to. It accepts any of the keys, so that old
// tokens stay valid while a key is replaced. A token for one agent is accepted only if isThisAgent returns true for that
// agent's name. Masters pass a nil isThisAgent, and so refuse all such tokens.
//
// Errors: errs.Invalid.
func Check(keys []ed25519.PublicKey, text string, isThisAgent func(name string) bool, now time.Time) (access.Caller, error) {
	err := fmt.Errorf("the token was not issued by this cluster: %w", errs.Invalid) // in case keys is empty
	for _, key := range keys {
		var claims callerClaims
		if err = parse(text, &claims, jwt.SigningMethodEdDSA, key, now); errors.Is(err, errExpired) {
			return access.Caller{}, err // the signature matched, so don't try other keys
		} else if err != nil {
			continue
		}
		if claims.Subject == "" || claims.ExpiresAt == nil {
			return access.Caller{}, fmt.Errorf("the token lacks a subject or an expiration time: %w", errs.Invalid)
		}
		if len(claims.Audience) > 0 && (isThisAgent == nil || !isThisAgent(claims.Audience[0])) {
			return access.Caller{}, fmt.Errorf("the token is only valid at the agent %s: %w", claims.Audience[0], errs.Invalid)
		}
		if len(claims.Audience) > 1 && !slices.ContainsFunc(claims.Audience[1:], isThisAgent) {
			return access.Caller{}, fmt.Errorf("the token is for another machine with the name %s: %w", claims.Audience[0], errs.Invalid)
		}
		c := access.Caller{Principal: claims.Subject, Generation: claims.Generation, Local: claims.Local, Session: claims.ID, Login: claims.Login}
		if claims.Level != "" {
			if c.Level, err = access.ParseLevel(claims.Level); err != nil {
				return access.Caller{}, err
			}
		}
		return c, nil
	}
	return access.Caller{}, err
}

// Expiry returns when a token expires, or the zero time if it is malformed or has no expiration time. It does not
// verify the token, so the caller must have done that with Check.
func Expiry(text string) time.Time {
	var claims callerClaims
	if _, _, err := jwt.NewParser().ParseUnverified(text, &claims); err != nil || claims.ExpiresAt == nil {
		return time.Time{}
	}
	return claims.ExpiresAt.Time
}

var errExpired = fmt.Errorf("the token has expired; log in again: %w", errs.Invalid)

// errFromFuture counts as errExpired, because the signature matches, and the same step helps.
var errFromFuture = fmt.Errorf("the token comes from a clock that was far ahead, or this machine's clock is behind, so %w", errExpired)

// parse verifies a token's algorithm, signature and validity period, and decodes it into claims. now
// is zero for container tokens, which do not expire.
func parse(text string, claims jwt.Claims, method jwt.SigningMethod, key any, now time.Time) error {
	if len(text) > MaxBytes {
		return fmt.Errorf("the token has more than %d bytes: %w", MaxBytes, errs.Invalid)
	}
	parser := jwt.NewParser(jwt.WithValidMethods([]string{method.Alg()}), jwt.WithTimeFunc(func() time.Time { return now }))
	_, err := parser.ParseWithClaims(text, claims, func(*jwt.Token) (any, error) { return key, nil })
	switch {
	case errors.Is(err, jwt.ErrTokenExpired):
		return errExpired
	case err != nil:
		return fmt.Errorf("the token is not valid here: %w", errs.Invalid)
	}
	if expires, _ := claims.GetExpirationTime(); expires != nil && !now.IsZero() && expires.Sub(now) > MaxLife { // it never fails
		return errFromFuture
	}
	return nil
}
