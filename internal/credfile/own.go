package credfile

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"slices"
	"strings"

	"mezzo/api/lazy"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/repository"
	"mezzo/internal/tenantfs/tarball"
)

// This file knows the formats of mezzo's own files. TestOwnFiles checks it against the code that writes them.

// headBytes covers the header of a tar archive, and that of an age file with some recipients.
const headBytes = 4 << 10

// OwnDirectory describes a directory whose files are mezzo's keys, or returns "". has reports whether it contains a name.
// Some of these files are only random bytes, so their neighbours identify them.
func OwnDirectory(has func(name string) bool) string {
	switch {
	case has("trust.json") && (has("node.pem") || has("node.key") || has("authority.lock")):
		return "a machine's keys"
	case has(backupMarker) && has("SHA256SUMS"):
		return "an unpacked backup"
	}
	return ""
}

// backupMarker is the name of the first file in a backup.
const backupMarker = "mezzo-backup"

// isBackup reports whether r is an unencrypted backup, which may be compressed.
func isBackup(format tarball.Format, r io.Reader) bool {
	content, err := format.Decompress(r)
	if err != nil {
		return false
	}
	defer content.Close()
	name := make([]byte, len(backupMarker)+1)
	_, err = io.ReadFull(content, name)
	return err == nil && string(name) == backupMarker+"\x00"
}

// isEncryptedArchive reports whether r is an age file whose content has the size of a tar archive. An encrypted backup reveals no more.
//
// Source: https://c2sp.org/age.
func isEncryptedArchive(r *bufio.Reader, size int64) bool {
	const macLine, nonce, chunk, tag, block = "\n--- ", 16, 64 << 10, 16, 512
	const macBytes = 43 + 1 // in base64, and the end of the line
	head, _ := r.Peek(headBytes)
	if !bytes.HasPrefix(head, []byte("age-encryption.org/v1\n")) {
		return false
	}
	end := bytes.Index(head, []byte(macLine))
	if end < 0 {
		return false
	}
	payload := size - int64(end+len(macLine)+macBytes+nonce)
	plain := payload - tag*((payload+chunk+tag-1)/(chunk+tag))
	return plain >= 8*block && plain%block == 0
}

// ownText describes a small file that contains one of mezzo's logins or keys, or returns "".
func ownText(name string, text []byte) string {
	switch {
	case strings.HasSuffix("/"+name, "/mezzo/logins.json") || hasLoginToken(text):
		return "a login"
	case bytes.Contains(text, []byte("mezzo-")) && joinToken().Match(text):
		return "a join token"
	case hasPrivateKey(text) && hasMachineCertificate(text):
		return "a machine's key"
	}
	return ownJSON(text)
}

var joinToken = lazy.Regexp(`mezzo-(master|agent)-[a-z2-7]{26}-[a-z2-7]{32}`)

// tokenHeader begins each token of a login: {"alg":"EdDSA","typ":"JWT"}.
const tokenHeader = "eyJhbGciOiJFZERTQSIsInR5cCI6IkpXVCJ9."

// passwordToken matches the token that `mezzo context kubeconfig --token` makes from an account's secret.
var passwordToken = lazy.Regexp(`mezzo-secret/[A-Za-z0-9+/]{12}`)

// hasLoginToken reports whether a text contains a token with which a person or a program logs in.
func hasLoginToken(text []byte) bool {
	for _, rest := range bytes.Split(text, []byte(tokenHeader))[1:] {
		encoded, _, _ := bytes.Cut(rest, []byte("."))
		payload, _ := base64.RawURLEncoding.DecodeString(string(encoded)) // a part is no JSON
		var claims map[string]any
		_ = json.Unmarshal(payload, &claims) // otherwise there are none
		// Other issuers name themselves, or the time. The claims are not listed, because a release may add one.
		if claims["sub"] != nil && claims["exp"] != nil && claims["iss"] == nil && claims["iat"] == nil {
			return true
		}
	}
	return bytes.Contains(text, []byte("mezzo-secret/")) && passwordToken().Match(text)
}

// hasMachineCertificate reports whether a text contains a certificate that a cluster has issued.
func hasMachineCertificate(text []byte) bool {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil && strings.HasPrefix(c.Issuer.CommonName, discovery.RootNamePrefix) {
			return true
		}
	}
	return false
}

// storedLogin has the fields that tell a stored login, or a credential of Mesos, from other JSON.
type storedLogin struct {
	Masters           []string
	Principal, Secret string
	Token             string
}

// ownJSON is ownText for the files that are a JSON object.
func ownJSON(text []byte) string {
	mentions := func(field string) bool { return bytes.Contains(text, []byte(field)) }
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) ||
		!slices.ContainsFunc([]string{`"principal"`, `"keys"`, `"secrets"`, `"current-context"`}, mentions) {
		return ""
	}
	var file struct {
		storedLogin
		Logins, Credentials []storedLogin
		Keys                []string                 // `mezzo admin repository key -o json`
		Open                struct{ Roots []string } // the sealed certificate authority
		Context             string                   `json:"current-context"` // a kubeconfig
		Users               []struct{ User struct{ Password string } }
	}
	_ = json.Unmarshal(text, &file) // a field of another type stays empty
	isLogin := func(l storedLogin) bool {
		return l.Principal != "" && (l.Secret != "" || len(l.Masters) > 0 && l.Token != "")
	}
	switch {
	case isLogin(file.storedLogin) || slices.ContainsFunc(slices.Concat(file.Logins, file.Credentials), isLogin):
		return "a login"
	case file.Context == "mezzo" && len(file.Users) > 0 && file.Users[0].User.Password != "":
		return "a login"
	case len(file.Open.Roots) > 0:
		return "the cluster's certificate authority"
	case hasOnlyKeys([]byte(strings.Join(file.Keys, "\n"))) && hasOnlyFields(text, "keys", "omitted"):
		return "a key for snapshots"
	}
	return ""
}

// hasOnlyFields reports whether a JSON object has no fields but the named ones.
func hasOnlyFields(text []byte, names ...string) bool {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(text, &fields) // the caller has decoded it before
	for _, name := range names {
		delete(fields, name)
	}
	return len(fields) == 0
}

// maxKeys is more than the keys that a cluster has imported. A longer list is one of checksums.
const maxKeys = 16

// keysIn returns Finding.Keys. It skips the digests of images.
func keysIn(text []byte) (keys []string) {
	start := 0 // of the present run of hexadecimal digits
	for i := 0; i <= len(text); i++ {
		if i < len(text) && isHexDigit(text[i]) {
			continue
		}
		if i-start == 2*repository.KeyBytes && !bytes.HasSuffix(text[:start], []byte("sha256:")) {
			if keys = append(keys, string(text[start:i])); len(keys) > maxKeys {
				return nil
			}
		}
		start = i + 1
	}
	return keys
}

// hasOnlyKeys reports whether a text is a short list of words that all have the format of a cluster's key.
func hasOnlyKeys(text []byte) bool {
	if len(text) > maxKeys*(2*repository.KeyBytes+len("\r\n")) {
		return false
	}
	words := strings.Fields(string(text))
	return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return repository.CheckKey(word) != nil })
}

func isHexDigit(c byte) bool { return '0' <= c && c <= '9' || 'a' <= c && c <= 'f' }
