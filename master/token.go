package master

import (
	"time"

	"mezzo/access"
	"mezzo/access/enroll"
	"mezzo/access/token"
)

// tokenVerifier returns the function with which the guard verifies tokens that the masters issued.
// It returns nil if the cluster has no certificate authority, and therefore no tokens.
func tokenVerifier(r *enroll.Registrar) func(string) (access.Caller, error) {
	if r == nil {
		return nil
	}
	return func(text string) (access.Caller, error) {
		trust, err := r.Authority().Trust()
		if err != nil {
			return access.Caller{}, err
		}
		return token.Check(trust.TokenKeys, text, nil, time.Now()) // nil rejects tokens issued for a single agent
	}
}
