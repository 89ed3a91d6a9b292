package credfile

import (
	"bytes"
	"path"
	"slices"
	"strings"

	"mezzo/api/lazy"
	"mezzo/internal/secretlike"
)

// The places in which programs keep a user's credentials. Each may be anywhere in an upload.
var (
	storeDirs = []string{
		".ssh", ".aws", ".azure", ".gnupg", ".kube", ".kaggle", ".oci", ".password-store", ".config/gcloud", ".config/gh", ".config/rclone",
		".config/doctl", ".config/sops", ".local/share/keyrings",
	}
	storeFiles = []string{
		".netrc", ".pgpass", ".my.cnf", ".git-credentials", ".config/git/credentials", ".vault-token", ".s3cfg", ".boto", ".dockercfg",
		".docker/config.json", ".config/containers/auth.json", ".cargo/credentials", ".cargo/credentials.toml", ".gem/credentials",
		".terraform.d/credentials.tfrc.json", ".huggingface/token", ".cache/huggingface/token", ".cache/huggingface/stored_tokens",
		".streamlit/secrets.toml", "id_rsa", "id_dsa", "id_ecdsa", "id_ed25519", "id_ecdsa_sk", "id_ed25519_sk",
	}
	// settingsFiles often contain only harmless settings, and count only if they may contain more.
	settingsFiles = []string{".envrc", ".npmrc", ".pypirc", ".Renviron"}
	// publicFiles are the files of storeDirs that contain no secret.
	publicFiles = []string{"known_hosts", "known_hosts.old", "authorized_keys"}
	// samples mark an env file that shows which variables exist: .env.example, sample.env.
	samples = []string{"example", "sample", "template", "tmpl", "dist", "defaults", "schema"}
)

// IsStoreDirectory reports whether a path is that of a store such as ~/.ssh.
func IsStoreDirectory(dir string) bool {
	return slices.ContainsFunc(storeDirs, func(store string) bool { return strings.HasSuffix("/"+dir, "/"+store) })
}

// storeOf returns Finding.Path if a file belongs to a store of credentials, and otherwise "". text is nil for a large file.
func storeOf(name string, text []byte, isKey bool) string {
	if isInPackage(name) {
		return ""
	}
	base := path.Base(name)
	for _, dir := range storeDirs {
		if before, _, found := strings.Cut("/"+name, "/"+dir+"/"); found && !slices.Contains(publicFiles, base) && path.Ext(base) != ".pub" {
			return (before + "/" + dir + "/")[1:]
		}
	}
	isSample := slices.ContainsFunc(strings.Split(base, "."), func(part string) bool { return slices.Contains(samples, part) })
	switch {
	case slices.ContainsFunc(storeFiles, func(file string) bool { return strings.HasSuffix("/"+name, "/"+file) }):
	case (base == ".env" || strings.HasPrefix(base, ".env.")) && !isSample:
	case (slices.Contains(settingsFiles, base) || path.Ext(base) == ".env" && !isSample) && !hasOnlySettings(text):
	case isKey && !checksumName().MatchString(name):
	case len(text) < 64 && accountSecret().Match(text) && !slices.IsSorted(bytes.TrimSpace(text)): // the alphabet is sorted
	case len(text) < 1024 && addedAccount().Match(text):
	default:
		return ""
	}
	return name
}

var (
	checksumName = lazy.Regexp(`(?i)sha-?256|sum|digest|hash`)
	// accountSecret matches what `mezzo user add` prints: 26 characters of base32.
	accountSecret = lazy.Regexp(`^\s*[A-Z2-7]{26}\s*$`)
	// addedAccount matches what that command prints with -o json.
	addedAccount = lazy.Regexp(`"secret":\s*"[A-Z2-7]{26}"`)
)

// isInPackage reports whether a file has come with a library, so that its keys are examples or those of tests.
func isInPackage(name string) bool {
	return slices.ContainsFunc(strings.Split(name, "/"), func(dir string) bool { return dir == "node_modules" || dir == "site-packages" })
}

// hasOnlySettings reports whether each line of a text is a comment, a section, or NAME=VALUE that does not look secret.
func hasOnlySettings(text []byte) bool {
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.ContainsAny(line[:1], "#;[") {
			continue
		}
		name, value, isSetting := strings.Cut(line, "=")
		if !isSetting || strings.HasSuffix(name, "_auth") || secretlike.Variable(name, value) {
			return false
		}
	}
	return text != nil
}

// privateKey matches the beginning of a key in PEM, also within a JSON string, as in the file of a Google service account.
var privateKey = lazy.Regexp(`-----BEGIN [A-Z ]*PRIVATE KEY-----(\s|\\n)+[A-Za-z0-9+/]{40}`)

func hasPrivateKey(text []byte) bool {
	return bytes.Contains(text, []byte("PRIVATE KEY-----")) && privateKey().Match(text)
}
