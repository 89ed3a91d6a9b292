package commands

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mezzo/test/harness/native"
)

// TestDocs runs the example commands of docs/operation/quota.md and docs/operation/maintenance.md in a shell, and checks
// that they succeed. Examples on other pages are run by the tests of their features. TestDocs in
// cmd/mezzo checks that the commands on all pages parse.
func TestDocs(t *testing.T) {
	c := native.Start(t, "--resources=cpus:16;mem:8192")
	// The examples call "mezzo", so give the binary that name in a directory for PATH.
	bin, err := filepath.Abs(native.Binary(t))
	if err != nil {
		t.Fatal(err)
	}
	binDir := t.TempDir()
	if err := os.Symlink(bin, filepath.Join(binDir, "mezzo")); err != nil {
		t.Fatal(err)
	}
	// runLine runs one example, which must succeed. It first replaces the placeholders of the docs:
	// MASTER:5050 with the master's address, host2 with the first host that `mezzo agents` lists,
	// and "ID" with ids[0], a framework or agent ID, if one is given.
	runLine := func(line string, ids ...string) {
		t.Helper()
		line = strings.NewReplacer("MASTER:5050", c.Master, "host2", "$(mezzo agents | awk 'NR == 2 { print $1 }')").Replace(line)
		if len(ids) > 0 {
			line = strings.ReplaceAll(line, `"ID"`, `"`+ids[0]+`"`)
		}
		if strings.HasPrefix(line, "curl ") {
			line = "curl -sS -f " + strings.TrimPrefix(line, "curl ") // -f makes HTTP errors fail the command
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, "sh", "-c", line)
		cmd.Env = append(os.Environ(), "PATH="+binDir+":"+os.Getenv("PATH"), "MEZZO_MASTER="+c.Master)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s\n%v\n%s", line, err, out)
		}
	}

	// The examples of quota.md assume a framework named spark, the role eng and the team ops.
	runLine("mezzo team add ops")
	id := subscribeIdleFramework(t, c, `{"user":"nobody","name":"spark","roles":["eng"],"capabilities":[{"type":"MULTI_ROLE"}]}`)
	quota := pageCommands(t, "operation/quota.md")
	if len(quota) < 6 { // guards against commandPattern no longer matching the page
		t.Fatalf("found too few commands in quota.md: %q", quota)
	}
	for _, line := range quota {
		runLine(line, id)
	}

	// The examples of maintenance.md take host1 down, so run an extra agent with that name in its
	// own process.
	spare := newSpareAgent(t, c, "host1")
	proc, agentID := spare.join(t)
	maintenance := pageCommands(t, "operation/maintenance.md")
	if len(maintenance) < 7 {
		t.Fatalf("found too few commands in maintenance.md: %q", maintenance)
	}
	for _, line := range maintenance {
		// Removing a machine needs a dead one: see TestRemoveDeadMachine in test/integration/services.
		if !strings.HasPrefix(line, "mezzo agents rm ") {
			runLine(line, agentID)
		}
		if strings.Contains(line, "/machine/down") {
			proc.Wait() // starting maintenance shuts the agent down
		}
	}
}

// commandPattern matches a mezzo or curl command in a Markdown code block: a line indented by four
// spaces, with an optional "$ " prompt, and continuation lines indented by six.
var commandPattern = regexp.MustCompile(`(?m)^ {4}(?:\$ )?((?:mezzo|curl) .*(?:\n {6}\S.*)*)$`)

// pageCommands returns the example commands of a page in docs/.
func pageCommands(t *testing.T, page string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../docs", page))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range commandPattern.FindAllStringSubmatch(string(text), -1) {
		lines = append(lines, m[1])
	}
	return lines
}

// subscribeIdleFramework subscribes a framework that ignores all events until the test ends, and
// returns its ID. info is its FrameworkInfo in JSON.
func subscribeIdleFramework(t *testing.T, c *native.Cluster, info string) (id string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	body := strings.NewReader(`{"type":"SUBSCRIBE","subscribe":{"framework_info":` + info + `}}`)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+c.Master+"/api/v1/scheduler", body)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cancel(); _ = resp.Body.Close() })
	// The first read returns the SUBSCRIBED event, which contains the ID.
	first := make([]byte, 4096)
	n, err := resp.Body.Read(first)
	if err != nil && !errors.Is(err, io.EOF) || resp.StatusCode != http.StatusOK {
		t.Fatalf("subscribe: %s, %v", resp.Status, err)
	}
	m := regexp.MustCompile(`"framework_id":\{"value":"([^"]+)"\}`).FindSubmatch(first[:n])
	if m == nil {
		t.Fatalf("subscribe: %s", first[:n])
	}
	go func() { _, _ = io.Copy(io.Discard, resp.Body) }()
	return string(m[1])
}
