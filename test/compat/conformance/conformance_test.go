package conformance

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mezzo/test/harness/netns"
)

var only = flag.String("stories", "", "comma-separated `names` of the stories to play; default: all")

// story is a directory of testdata.
type story struct {
	name    string
	dir     string         // the copy in which it runs
	process *netns.Process // its script
}

func (s *story) path(file string) string { return filepath.Join("testdata", s.name, file) }

// answer is a line of a story's output, of docker.txt or of mezzo.txt.
type answer struct {
	question, text string
	row            string // only in mezzo.txt: the difference, or the adapted key, that explains it
}

func parse(lines string) (answers []answer) {
	for line := range strings.Lines(lines) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			line, row, _ := strings.Cut(line, "  # ")
			question, text, _ := strings.Cut(line, ": ")
			answers = append(answers, answer{question, strings.TrimSpace(text), row})
		}
	}
	return answers
}

func find(answers []answer, question string) (answer, bool) {
	i := slices.IndexFunc(answers, func(a answer) bool { return a.question == question })
	if i < 0 {
		return answer{text: "(no answer)"}, false
	}
	return answers[i], true
}

// play runs the stories side by side on a host, with further variables, and returns them when they have ended.
func play(t *testing.T, n *netns.Network, h *netns.Host, variables ...string) (stories []*story) {
	serveImages(t, h)
	root := filepath.Join(n.Dir, "stories")
	check(t, os.CopyFS(root, os.DirFS("testdata")))
	scripts, _ := filepath.Glob(root + "/*/story.sh")
	variables = append(variables, "IMAGES="+registryAddress, "HOST="+h.IP)
	for _, script := range scripts {
		s := &story{name: filepath.Base(filepath.Dir(script)), dir: filepath.Dir(script)}
		// These agents set no limits, so test/e2e.TestLimitsAsInDocker asks mezzo those questions, in the VM.
		needsVM := s.name == "limits" && slices.Contains(variables, "ENGINE=mezzo")
		if !needsVM && (*only == "" || slices.Contains(strings.Split(*only, ","), s.name)) {
			command := []string{"bash", "-c", ". ../library.sh; . ./story.sh; finish"}
			s.process = h.Spawn(slices.Concat([]string{"env", "--chdir", s.dir}, variables, command)...)
			stories = append(stories, s)
		}
	}
	if len(stories) == 0 {
		t.Fatalf("there is no story %s", *only)
	}
	for _, s := range stories {
		// A story may take longer than one wait, as long as it makes progress.
		for !s.process.Ended() {
			before := len(s.process.Output())
			n.Until("the story "+s.name+" goes on", func() bool { return s.process.Ended() || len(s.process.Output()) > before })
		}
		n.Write(s.name+".log", s.process.Output())
		if s.process.Wait() != 0 {
			t.Errorf("the story %s broke off:\n%s", s.name, s.process.Stderr.String())
		}
	}
	return stories
}

// TestMezzo plays the stories on a cluster. Each answer must be Docker's, or be explained by a difference that the plan shows.
func TestMezzo(t *testing.T) {
	netns.Run(t, func(n *netns.Network) {
		serveOutside(t, n)
		c := netns.StartCluster(n, netns.Options{Masters: 1, Combined: true, AgentFlags: []string{"--allow_privileged"}})
		shell := c.Agents[0].Shell()
		shell.Succeeds(fmt.Sprintf("echo %s | mezzo login --master=%s --ca_cert=authority.crt %s", c.Secret, c.MasterList, netns.Principal))
		for _, s := range play(t, n, shell.Host, "ENGINE=mezzo", "PROGRAM="+n.Binary) {
			if s.process.Wait() != 0 {
				continue
			}
			docker, allowed := parse(read(t, s.path("docker.txt"))), parse(read(t, s.path("mezzo.txt")))
			for _, problem := range judge(docker, allowed, parse(s.process.Stdout.String()), plannedRows(t, s)) {
				t.Errorf("%s: %s", s.name, problem)
			}
		}
	})
}

// plannedRows returns the differences and the adapted keys that `mezzo up --check` has shown for a story's file.
func plannedRows(t *testing.T, s *story) (rows []string) {
	var plan struct {
		Notes []struct{ Outcome, Key string }
	}
	check(t, json.Unmarshal([]byte(read(t, filepath.Join(s.dir, "check.json"))), &plan))
	for _, note := range plan.Notes {
		if note.Outcome == "differs" || note.Outcome == "adapted" {
			rows = append(rows, note.Key)
		}
	}
	return rows
}

// judge returns what is wrong with the answers that mezzo gave, or with the list of those that may differ.
func judge(docker, allowed, got []answer, planned []string) (problems []string) {
	problem := func(a answer, format string, args ...any) {
		problems = append(problems, a.question+": "+fmt.Sprintf(format, args...))
	}
	for _, want := range docker {
		mezzo, _ := find(got, want.question)
		exception, differs := find(allowed, want.question)
		switch {
		case !differs && mezzo.text != want.text:
			problem(want, "got %q, but Docker answers %q", mezzo.text, want.text)
		case differs && mezzo.text == want.text:
			problem(want, "mezzo answers like Docker; remove the line from mezzo.txt")
		case differs && mezzo.text != exception.text:
			problem(want, "got %q, but mezzo.txt expects %q, and Docker answers %q", mezzo.text, exception.text, want.text)
		case differs && !slices.Contains(planned, exception.row):
			problem(want, "the plan does not show the difference %q", exception.row)
		}
	}
	for _, a := range slices.Concat(got, allowed) {
		if _, recorded := find(docker, a.question); !recorded {
			problem(a, "Docker was never asked; run `make conformance`")
		}
	}
	return problems
}

// TestJudge checks that each kind of disagreement is found.
func TestJudge(t *testing.T) {
	docker := parse("# version\nuser: 0\npid: 1\n")
	for _, row := range []struct{ allowed, got, want string }{
		{"", "user: 0\npid: 1", ""},
		{"pid: 2  # init", "user: 0\npid: 2", ""},
		{"", "user: 0\npid: 2", `pid: got "2", but Docker answers "1"`},
		{"", "user: 0", `pid: got "(no answer)"`},
		{"", "user: 0\npid: 1\nhome: /", "home: Docker was never asked"},
		{"pid: 2  # init", "user: 0\npid: 1", "remove the line"},
		{"pid: 2  # init", "user: 0\npid: 3", "mezzo.txt expects"},
		{"pid: 2  # secret", "user: 0\npid: 2", "the plan does not show"},
		{"pid: 2", "user: 0\npid: 2", "the plan does not show"},
	} {
		got := strings.Join(judge(docker, parse(row.allowed), parse(row.got), []string{"init"}), "\n")
		if !strings.Contains(got, row.want) || row.want == "" && got != "" {
			t.Errorf("%q with the exceptions %q: got %q, want %q", row.got, row.allowed, got, row.want)
		}
	}
}
