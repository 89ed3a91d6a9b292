// Package secretlike tells whether a variable that nobody has marked as a secret is probably one.
//
//mezzo:pure package
package secretlike

import (
	"slices"
	"strings"
)

// Variable reports whether a variable looks like a password, a token or a key. API_TOKEN and PGPASSWORD do, and so does any URL with
// a password. KEYBOARD, MAX_TOKENS, SSH_KEY_FILE and AWS_ACCESS_KEY_ID don't.
func Variable(name, value string) bool {
	if hasPassword(value) {
		return true
	}
	words := strings.FieldsFunc(strings.ToUpper(name), func(r rune) bool { return r < 'A' || r > 'Z' })
	if value == "" || name == "PWD" || len(words) == 0 {
		return false
	}
	if slices.Contains(describers, words[len(words)-1]) || slices.Contains(words, "PUBLIC") {
		return false
	}
	return slices.ContainsFunc(words, func(word string) bool {
		return slices.Contains(wholeWords, word) || slices.ContainsFunc(endings, func(end string) bool { return strings.HasSuffix(word, end) })
	})
}

var (
	wholeWords = []string{"PASS", "PWD", "KEY", "APIKEY", "SECRETKEY", "ACCESSKEY"}
	endings    = []string{"PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "CREDENTIAL", "CREDENTIALS"}
	// describers end the names of variables that say something about a secret, such as where it is.
	describers = []string{"FILE", "PATH", "DIR", "ID", "NAME", "URL", "URI", "TYPE", "TTL", "HOST", "PORT", "LENGTH", "TIMEOUT"}
)

// hasPassword reports whether a text contains SCHEME://USER:PASSWORD@HOST.
func hasPassword(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	authority, _, _ := strings.Cut(rest, "/")
	login, _, hasLogin := strings.Cut(authority, "@")
	_, password, _ := strings.Cut(login, ":")
	return hasLogin && password != ""
}
