package bundle

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// ownFiles has shell functions that write a login, the cluster's key, another key, and a private key.
const ownFiles = helpers + `login() { i "$1" '{"principal": "adm", "secret": "x"}'; }; key() { i "$1" $(printf %064d 7); }
	other() { i "$1" $(printf %064d 8); }; pem() { i "$1" '-----BEGIN PRIVATE KEY-----' $(printf %064d 0); }; f a; `

func isTestKey(text string) bool { return strings.HasSuffix(text, "7") }

func TestCredentials(t *testing.T) {
	// Each result is the files, the stores to ask about, and the number of mezzo's own files.
	for _, c := range []struct{ name, script, source, project, plain string }{
		{"own files under any name", `login b; key d/model.sha256; f id/trust.json id/node.key id/authority.lock`, ".", "a | | 3", ""},
		{"no line uploads them", `login b; key c; i .mezzoignore '!b' '!c'`, ".", "a | | 2", ""},
		{"stores", `i .env x; i .ssh/k x; i .ssh/l x; other k`, ".", ".env .ssh/k .ssh/l a k | .env .ssh/ k | 0", ""},
		{"ignored stores", `i .env x; i s/.ssh/k x; i .gitignore .env; i s/.mezzoignore .ssh/`, ".", "a | | 0", ""},
		{"wanted stores", `i .env x; i .ssh/k x; i .gitignore .env; i .mezzoignore '!.env' '!.ssh/'`, ".", ".env .ssh/k a | | 0", ""},
		{"a wildcard decides nothing", `i s/.env x; i .mezzoignore '!*' '!s/**'`, ".", "a s/.env | s/.env | 0", ""},
		{"the repository's ignore file", `f .git/HEAD p/b; i p/.env x; i .gitignore .env`, "p", "b | | 0", ""},
		{"a named store", `i .ssh/id_rsa x`, ".ssh", "id_rsa | | 0", ""},
		{"a named file", `i .env x`, ".env", "file | | 0", ""},
		{"a private key", `pem tls.key`, ".", "a tls.key | tls.key | 0", "a tls.key | | 0"},
		{"an ignored private key", `pem tls.key; i .gitignore '*.key'`, ".", "a | | 0", "a tls.key | | 0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			source := filepath.Join(tree(t, ownFiles+c.script), c.source)
			check := func(a *Archive, want string) {
				parts := append(append([]string{filesOf(a), "|"}, a.Credentials...), "|", string(rune('0'+len(a.Own))))
				if got := strings.Join(parts, " "); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
			}
			check(must(PackProject(source, ProjectOptions{IsKey: isTestKey})), c.project)
			if c.plain == "" {
				c.plain = c.project
			}
			check(must(Pack(source, Options{IsKey: isTestKey})), c.plain)
		})
	}
}

func TestNamedOwnFileIsRefused(t *testing.T) {
	dir := tree(t, ownFiles+`login b; ln -s b link; key c; f id/trust.json id/node.pem`)
	for _, name := range []string{"b", "link", "c", "id"} {
		if _, err := PackProject(filepath.Join(dir, name), ProjectOptions{IsKey: isTestKey}); !errors.As(err, new(*OwnError)) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, err := PackContent([]byte(`{"principal": "adm", "secret": "x"}`), 0o444); !errors.As(err, new(*OwnError)) {
		t.Errorf("content: got %v", err)
	}
	if a := must(Pack(filepath.Join(dir, "c"), Options{})); len(a.Keys) != 1 {
		t.Errorf("without a cluster, the keys to check are %v", a.Keys)
	}
}

func TestKeyInOtherTextStaysOut(t *testing.T) {
	dir := tree(t, ownFiles+`i notes "KEY=$(printf %064d 7)"; i conf.yaml "key: '$(printf %064d 7)'"; i lock "sum = $(printf %064d 8)"`)
	a := must(Pack(dir, Options{IsKey: isTestKey}))
	if got := filesOf(a); got != "a lock" || len(a.Own) != 2 || len(a.Credentials) > 0 {
		t.Errorf("got the files %q, left out %q, and asks about %q", got, a.Own, a.Credentials)
	}
}

func TestNamedEncryptedBackupAsks(t *testing.T) {
	const nonce, tag = 16, 16
	backup := "age-encryption.org/v1\n--- " + strings.Repeat("A", 43) + "\n" + strings.Repeat("x", nonce+4096+tag)
	file := filepath.Join(t.TempDir(), "b.age")
	if err := os.WriteFile(file, []byte(backup), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, a := range []*Archive{must(PackProject(file, ProjectOptions{})), must(PackContent([]byte(backup), 0o444))} {
		problem := a.CredentialsProblem("b.age")
		if len(a.Credentials) != 1 || !strings.Contains(problem, "encrypted backup") || strings.Contains(problem, IgnoreFile) {
			t.Errorf("asks about %q with %q", a.Credentials, problem)
		}
	}
}
