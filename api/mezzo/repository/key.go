package repository

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"mezzo/api/errs"
)

// KeyBytes is the number of random bytes in a cluster's key. The key is their text in hexadecimal.
const KeyBytes = 32

// WorkFactor is the cost of scrypt for a backup whose passphrase is a cluster's key. The key has 256 random bits, so it needs
// no stretching, and the default of age would take 256 MiB.
const WorkFactor = 10

// FirstKeyFile is the file beside a new master's certificate in which `mezzo init` leaves the cluster's first key. The master
// deletes the file once the key is in the log.
const FirstKeyFile = "first.key"

// SplitKeys returns the keys in a text such as the output of `mezzo admin repository key --all`, or nil if it has anything else.
func SplitKeys(text string) []string {
	keys := strings.Fields(text)
	if slices.ContainsFunc(keys, func(key string) bool { return CheckKey(key) != nil }) {
		return nil
	}
	return keys
}

// CheckKey returns an errs.Invalid unless a text is a key. The error does not repeat the text.
func CheckKey(key string) error {
	if len(key) != 2*KeyBytes || strings.Trim(key, "0123456789abcdef") != "" {
		return fmt.Errorf("that is not a cluster's key: want the %d characters that `mezzo admin repository key` has printed: %w",
			2*KeyBytes, errs.Invalid)
	}
	return nil
}

// TeamKey returns the password of a team's repositories. It reveals nothing about the cluster's key. This gives the same:
//
//	printf %s TEAM | openssl dgst -sha256 -hmac KEY
func TeamKey(clusterKey, team string) string {
	mac := hmac.New(sha256.New, []byte(clusterKey))
	mac.Write([]byte(team))
	return hex.EncodeToString(mac.Sum(nil))
}

// Fingerprint returns the first characters of a key's SHA-256, by which people can tell keys apart.
func Fingerprint(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:6])
}
