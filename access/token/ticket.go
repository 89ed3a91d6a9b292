package token

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"mezzo/api/errs"
)

// ticketClaims are the claims in a ticket. A ticket has no subject, and a caller's token has no repository, so neither can
// pass for the other.
type ticketClaims struct {
	jwt.RegisteredClaims
	Repository string   `json:"repository"`
	Holders    []string `json:"holders,omitempty"`
}

// SignTicket returns a ticket that opens one repository of snapshots, on the machines with these IDs, until the given time.
// holders has the IDs of the machines that may get the ticket. It is empty for a ticket that the leader keeps.
func SignTicket(key ed25519.PrivateKey, repository string, machines, holders []string, expires time.Time) (string, error) {
	claims := ticketClaims{jwt.RegisteredClaims{Audience: machines, ExpiresAt: jwt.NewNumericDate(expires)}, repository, holders}
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(key)
	if err != nil {
		return "", fmt.Errorf("sign a ticket: %w", err)
	}
	return text, nil
}

// CheckTicket returns an errs.Invalid unless one of the keys has signed a ticket for this repository on this machine.
// The caller must also refuse the ticket once one of its holders is revoked.
func CheckTicket(keys []ed25519.PublicKey, text, repository, machine string, now time.Time) (holders []string, _ error) {
	for _, key := range keys {
		var claims ticketClaims
		err := parse(text, &claims, jwt.SigningMethodEdDSA, key, now)
		if errors.Is(err, errExpired) {
			return nil, fmt.Errorf("the ticket for this repository has expired; compare the clocks of masters and agents: %w", errs.Invalid)
		}
		if err == nil && claims.ExpiresAt != nil && claims.Repository == repository && slices.Contains(claims.Audience, machine) {
			return claims.Holders, nil
		}
	}
	return nil, fmt.Errorf("this needs a ticket from the masters for this repository on this machine; people use `mezzo volumes`: %w",
		errs.Invalid)
}
