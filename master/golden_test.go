package master_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var updateGolden = flag.Bool("update", false, "rewrite testdata/*.json")

// TestGolden checks the JSON of the legacy endpoints against testdata/*.json; run it with -update to
// rewrite the files. External tools parse this JSON, so explain any change in docs/reference/compat.md.
func TestGolden(t *testing.T) {
	// The cluster has one agent, a completed framework, and the framework s with an offer and two
	// tasks.
	m, s := startPopulated(t)
	for _, path := range []string{
		"/state", "/state-summary", "/slaves", "/frameworks", "/tasks", "/roles", "/maintenance/status", "/weights", "/quota",
	} {
		code, body := fetch(t, m, path)
		if code != 200 {
			t.Errorf("%s: %d", path, code)
			continue
		}
		var doc bytes.Buffer
		if err := json.Indent(&doc, []byte(normalize(body, s.id.GetValue(), m.Addr())), "", "  "); err != nil {
			t.Errorf("%s: %v", path, err)
			continue
		}
		file := filepath.Join("testdata", strings.ReplaceAll(path[1:], "/", "-")+".json")
		if *updateGolden {
			if err := os.WriteFile(file, append(doc.Bytes(), '\n'), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if got := doc.String() + "\n"; got != string(want) {
			t.Errorf("%s differs from %s:\n%s", path, file, firstDifference(got, string(want)))
		}
	}
}

// Patterns for the values that differ from run to run.
var (
	uuidRE         = regexp.MustCompile(`[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`)
	timeRE         = regexp.MustCompile(`("[a-z_]*(?:time|timestamp)":|"nanoseconds":)-?[0-9.e+]+`)
	updateUUIDRE   = regexp.MustCompile(`"uuid":"[^"]*"`)
	offerIDRE      = regexp.MustCompile(`MASTER-O[0-9]+`)
	portRE         = regexp.MustCompile(`"port":[0-9]+`)
	buildAndHostRE = regexp.MustCompile(`"(build_date|build_user|git_sha|hostname)":"[^"]*"`)
	frameworkIDRE  = regexp.MustCompile(`MASTER-[0-9]{4}`)
)

// normalize replaces the values in body that differ from run to run with fixed placeholders.
// frameworkID is the ID of the active framework; the completed framework's ID becomes GONE.
func normalize(body, frameworkID, addr string) string {
	// The master's ID is a UUID, and is the prefix of all IDs that it assigns. Replace it
	// first, because the patterns for offer and framework IDs expect the prefix MASTER.
	body = uuidRE.ReplaceAllString(body, "MASTER")
	body = strings.ReplaceAll(body, uuidRE.ReplaceAllString(frameworkID, "MASTER"), "FRAMEWORK")
	body = frameworkIDRE.ReplaceAllString(body, "GONE")
	body = strings.ReplaceAll(body, addr, "127.0.0.1:PORT")
	for re, replacement := range map[*regexp.Regexp]string{
		// "${1}1" keeps the key and sets the time to 1.
		timeRE: "${1}1", updateUUIDRE: `"uuid":"UUID"`, offerIDRE: "OFFER", portRE: `"port":5050`, buildAndHostRE: `"$1":""`,
	} {
		body = re.ReplaceAllString(body, replacement)
	}
	return body
}

// firstDifference describes the first line in which two texts differ.
func firstDifference(got, want string) string {
	a, b := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return "line " + strconv.Itoa(i+1) + "\n- " + b[i] + "\n+ " + a[i]
		}
	}
	return "one text is a prefix of the other"
}
