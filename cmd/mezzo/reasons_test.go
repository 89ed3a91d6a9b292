package main

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/failure"
	"mezzo/internal/testenv"
)

// nowhere is an address at which no master listens.
const nowhere = "127.0.0.1:1"

// jsonError is the line with which a command ends under -o json.
type jsonError struct {
	Error  string         `json:"error"`
	Reason failure.Reason `json:"reason"`
}

// fail runs `mezzo line` without a master. The error is zero unless the last line of stderr is JSON.
func fail(t *testing.T, line string) (code int, stdout, stderr string, e jsonError) {
	var out, errOut testenv.Output
	code = run(process{
		args: strings.Fields("mezzo " + line), environ: []string{"MEZZO_MASTER=" + nowhere, "HOME=" + t.TempDir()},
		stdin: strings.NewReader("x\n"), stdout: &out, stderr: &errOut,
	})
	lines := strings.Split(strings.TrimSpace(errOut.String()), "\n")
	_ = json.Unmarshal([]byte(lines[len(lines)-1]), &e)
	return code, out.String(), errOut.String(), e
}

// TestJSONErrors checks each spelling and place of -o json, and that the flag changes only the form of an error.
func TestJSONErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	for line, want := range map[string]failure.Reason{
		"FLAG ps": failure.NoMaster, "ps FLAG": failure.NoMaster, "team FLAG add x": failure.NoMaster, "agent ls FLAG": failure.NoMaster,
		"run FLAG busybox": failure.NoMaster, "exec FLAG web true": failure.NoMaster, "login FLAG ann": failure.NoMaster,

		"nope FLAG": failure.Invalid, "team nope FLAG": failure.Invalid, "admin nope FLAG": failure.Invalid,
		"ps --nope FLAG": failure.Invalid, "ps -Z FLAG": failure.Invalid, "ps --limit=many FLAG": failure.Invalid,
		"ps FLAG --limit": failure.Invalid, "kill FLAG": failure.Invalid, "run --nope FLAG busybox": failure.Invalid,
		"run FLAG": failure.Invalid, "exec FLAG web": failure.Invalid, "up FLAG": failure.Invalid, "up --exit-code FLAG": failure.Invalid,
		"-f missing.yaml ps FLAG": failure.Invalid, "secret put x --file=missing FLAG": failure.Invalid,
		"login --cert=a FLAG": failure.Invalid, "ps --master=zk://h FLAG": failure.Invalid,

		"ps --context=nope FLAG": failure.NotFound, "context use nope FLAG": failure.NotFound,
	} {
		wantCode, _, text, _ := fail(t, strings.Replace(line, "FLAG", "", 1))
		for _, flag := range []string{"-o json", "-ojson", "-o=json", "--output json", "--output=json", "-o table -o json"} {
			line := strings.Replace(line, "FLAG", flag, 1)
			code, stdout, stderr, e := fail(t, line)
			if code != wantCode || stdout != "" || !json.Valid([]byte(stderr)) {
				t.Errorf("mezzo %s: want the exit code %d and only JSON on stderr; got %d, %q and %q", line, wantCode, code, stdout, stderr)
			} else if e.Reason != want || "mezzo: "+e.Error+"\n" != text {
				t.Errorf("mezzo %s: got %+v, want the reason %s and the text of %q", line, e, want, text)
			}
		}
	}
	for _, line := range []string{
		"run busybox kubectl -o json", "run --nope=1 busybox kubectl -o json", "exec web kubectl -o json", "kill -- -o json",
		"ps -o json -o table", "ps --filter json", "ps --filter -ojson",
	} {
		if _, _, stderr, _ := fail(t, line); !strings.HasPrefix(stderr, "mezzo: ") {
			t.Errorf("mezzo %s does not ask for JSON, but has printed %q", line, stderr)
		}
	}
}

// TestEveryCommandHasReasons runs all commands with up to three arbitrary arguments, and without a master.
func TestEveryCommandHasReasons(t *testing.T) {
	t.Chdir(t.TempDir())
	// `queue wait` waits for a master, and the others inspect or change this machine.
	skipped := []string{"queue wait", "init", "join", "doctor", "config check", "admin cleanup", "admin backup restore"}
	walkCommands(rootCommand(process{}), func(name string, c *cobra.Command) {
		if c.Flags().Lookup("output") == nil || slices.Contains(skipped, name) {
			return
		}
		for _, args := range []string{"", " x", " x y", " x y z"} {
			code, _, stderr, e := fail(t, name+" -o json"+args)
			if code != 0 && (e.Reason == "" || e.Reason == failure.Unknown) {
				t.Errorf("mezzo %s%s has no reason: %s", name, args, stderr)
			}
		}
	})
}

// TestReasonsAreDocumented checks that the reference lists each reason.
func TestReasonsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range failure.All() {
		if !strings.Contains(string(page), "\n| `"+string(r)+"` |") {
			t.Errorf("docs/reference/commands.md lacks the reason %s", r)
		}
	}
}
