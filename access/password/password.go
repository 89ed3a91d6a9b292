// Package password hashes the secrets of logins, and keeps the cost of checking them bounded.
//
// A secret that a person chose gets a slow hash, Argon2id, so that a stolen copy of the hashes is
// hard to crack. A secret from Generate can't be guessed at any speed, so SHA-256 is enough.
package password

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"strings"

	"golang.org/x/crypto/argon2"
)

// MaxBytes is the maximum length of a secret that a command sets.
const MaxBytes = 1024

// A hash is "SCHEME$SALT$SUM". Schemes are stored, so other parameters need another name.
const (
	fastScheme = "sha256"
	slowScheme = "argon2id-19m-2"
)

// The parameters of slowScheme. One hash takes some tens of milliseconds.
//
// Source: OWASP, Password Storage Cheat Sheet.
const (
	slowKiB    = 19 << 10
	slowPasses = 2
)

// Generate returns a new secret with 128 random bits, and its hash.
func Generate() (secret, hash string) {
	secret = rand.Text()
	return secret, Fast(secret)
}

// Fast returns a hash that is quick to check. Don't store it if a person chose the secret.
func Fast(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return fastScheme + "$$" + base64.RawStdEncoding.EncodeToString(sum[:])
}

// Hash returns a slow hash with a random salt.
func Hash(secret string) string { return HashWithSalt(secret, rand.Text()) }

// HashWithSalt returns a slow hash that is the same for the same arguments. salt must not contain "$".
func HashWithSalt(secret, salt string) string {
	sum := argon2.IDKey([]byte(secret), []byte(salt), slowPasses, slowKiB, 1 /* threads */, sha256.Size)
	return slowScheme + "$" + salt + "$" + base64.RawStdEncoding.EncodeToString(sum)
}

// MatchesFast reports whether hash is the fast hash of secret.
func MatchesFast(hash, secret string) bool {
	return strings.HasPrefix(hash, fastScheme) && equal(hash, Fast(secret))
}

// MatchesSlow reports whether hash is a slow hash of secret. It takes equally long if hash is empty or
// of another kind, so that the time of a refusal does not reveal which principals exist.
func MatchesSlow(hash, secret string) bool {
	_, rest, _ := strings.Cut(hash, "$")
	salt, _, _ := strings.Cut(rest, "$")
	return equal(hash, HashWithSalt(secret, salt))
}

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
