package token

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// SourceHeader is the header in which a master names the address of the client whose request it passes on. Its value is a result
// of SignSource. The master's own certificate can't vouch for that address, because it would give the request a master's permissions.
const SourceHeader = "Mezzo-Source"

// sourceClaims are the claims in a SourceHeader. They have no subject and no repository, so they can't pass for a token or a ticket.
type sourceClaims struct {
	jwt.RegisteredClaims
	Source string `json:"source"`
	For    string `json:"for"` // the hash of the request's Authorization header
}

func hashOf(authorization string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(authorization)))
}

// SignSource returns the value of SourceHeader for a request with the given Authorization header.
func SignSource(key ed25519.PrivateKey, source, authorization string, expires time.Time) (string, error) {
	claims := sourceClaims{jwt.RegisteredClaims{ExpiresAt: jwt.NewNumericDate(expires)}, source, hashOf(authorization)}
	text, err := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims).SignedString(key)
	if err != nil {
		return "", fmt.Errorf("sign a client's address: %w", err)
	}
	return text, nil
}

// CheckSource returns the address in a value of SourceHeader, or "" unless one of the keys has signed it for this Authorization header.
func CheckSource(keys []ed25519.PublicKey, text, authorization string, now time.Time) string {
	for _, key := range keys {
		var claims sourceClaims
		if parse(text, &claims, jwt.SigningMethodEdDSA, key, now) == nil && claims.For == hashOf(authorization) {
			return claims.Source
		}
	}
	return ""
}
