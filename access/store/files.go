package store

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"mezzo/access"
	"mezzo/access/directory"
	"mezzo/access/guard"
	"mezzo/access/password"
)

// files holds the last valid content of a master's --credentials and --acls.
type files struct {
	cfg Config

	credentials []access.Credential
	loginsSum   string // a slow hash of the credentials file, which has secrets; empty if there is no file
	rules       string
	rulesSum    string

	credentialsFile, rulesFile settling
	// hashes has the slow hashes of credentials, so that an edit costs only those of the changed entries.
	hashes map[access.Credential]string
}

// settling follows the text of a file. A text counts only when it was read twice in a row, because
// half of a file that is being written may be valid, and would remove logins.
type settling struct {
	seen, used string // the text at the last look, and the last one that counted; a failed read has its error
}

// filesReport is the body of POST /access/files.
type filesReport struct {
	Files directory.Files `json:"files"`
	Rules string          `json:"rules"`

	notes directory.Notes // the result of importing it
}

// filesAnswer is the answer to a filesReport.
type filesAnswer struct {
	Sealed  []byte   `json:"sealed"` // the State after the import
	Ignored []string `json:"ignored"`
}

func openFiles(cfg Config) (*files, error) {
	f := &files{cfg: cfg}
	if _, err := f.credentialsFile.look(cfg.Credentials, true, f.useCredentials); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	var err error
	if path := f.rulesPath(); path != "" {
		_, err = f.rulesFile.look(path, true, f.useRules)
	} else if strings.TrimSpace(cfg.Rules) != "" {
		err = f.useRules([]byte(cfg.Rules))
	}
	if err != nil {
		return nil, fmt.Errorf("acls: %w", err)
	}
	return f, nil
}

// rulesPath returns the path in --acls, or "" if the flag is empty or holds the rules themselves.
func (f *files) rulesPath() string {
	if rules := strings.TrimSpace(f.cfg.Rules); !strings.HasPrefix(rules, "{") {
		return rules
	}
	return ""
}

// reload reads the files again, and reports whether one has changed. A file that is missing or invalid
// changes nothing.
func (f *files) reload() bool {
	newLogins, err := f.credentialsFile.look(f.cfg.Credentials, false, f.useCredentials)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // the cluster has the logins, so the file may go
	}
	newRules, rulesErr := f.rulesFile.look(f.rulesPath(), false, f.useRules)
	if err = errors.Join(err, rulesErr); err != nil {
		f.cfg.Log.Error("can't use the file; its previous content still applies", "err", err)
	}
	return newLogins || newRules
}

// look reads the file at path, if there is a path, and passes a new text to use. It returns each error once.
func (s *settling) look(path string, atOnce bool, use func([]byte) error) (changed bool, err error) {
	if path == "" {
		return false, nil
	}
	text, err := guard.ReadFile(path)
	state := fmt.Sprint(err) + " " + string(text)
	settled := atOnce || state == s.seen
	s.seen = state
	if !settled || state == s.used {
		return false, nil
	}
	s.used = state
	if err != nil {
		return false, err
	}
	if err := use(text); err != nil {
		return false, fmt.Errorf("%s: %w", path, err)
	}
	return true, nil
}

func (f *files) useCredentials(text []byte) error {
	list, err := access.ListCredentials(text)
	if err != nil {
		return err
	}
	f.credentials = list
	f.loginsSum = password.HashWithSalt(string(text), f.salt("")) // no principal has the empty name
	return nil
}

func (f *files) useRules(text []byte) error {
	rules, err := access.ParseRules(text)
	if err != nil {
		return err
	}
	if f.rulesSum != "" { // the guard has logged those of the first version
		guard.LogRootGrants(f.cfg.Log, rules)
	}
	f.rules = strings.ToValidUTF8(strings.TrimSpace(string(text)), "\uFFFD") // as it will be after a trip through JSON
	f.rulesSum = directory.SumRules(f.rules)
	return nil
}

// salt returns the salt for a principal's secret in a file. All masters of a cluster derive the same one,
// so they can compare their files without exchanging secrets.
func (f *files) salt(principal string) string {
	mac := hmac.New(sha256.New, f.cfg.SealKey[:])
	mac.Write([]byte("salt " + principal))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

// areIn reports whether s has imported the files as they are now.
func (f *files) areIn(s *directory.State) bool { return s.Knows(f.cfg.ID, f.loginsSum, f.rulesSum) }

// logins returns the entries of the credentials file, with their secrets replaced by the result of hash.
func (f *files) logins(hash func(access.Credential) string) map[string]directory.Login {
	all := make(map[string]directory.Login, len(f.credentials))
	for _, c := range f.credentials {
		l := directory.Login{Level: access.Level(c.Access), Certificate: c.Certificate}
		if c.Secret != "" {
			l.Hash = hash(c)
		}
		all[c.Principal] = l
	}
	return all
}

// report describes the files for the leader. It takes a slow hash for each entry that is new to this process.
func (f *files) report() *filesReport {
	previous := f.hashes
	f.hashes = make(map[access.Credential]string, len(f.credentials))
	logins := f.logins(func(c access.Credential) string {
		hash, known := previous[c]
		if !known {
			hash = password.HashWithSalt(c.Secret, f.salt(c.Principal))
		}
		f.hashes[c] = hash
		return hash
	})
	return &filesReport{Files: directory.Files{LoginsSum: f.loginsSum, Logins: logins}, Rules: f.rules}
}
