package compose

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"mezzo/api/mezzo/services/spec"
)

func showNotes(r *Result, outcome Outcome) string {
	var b strings.Builder
	for _, n := range r.Notes {
		if n.Outcome == outcome && n.Message != "" {
			fmt.Fprintf(&b, "%s %s: %s\n", n.Outcome, strings.TrimSpace(n.Service+" "+n.Key), n.Message)
		}
	}
	return b.String()
}

// showField returns the JSON at a path such as "task.env" of a service. It shortens digests.
func showField(s *spec.Service, path string) string {
	data, _ := json.Marshal(s)
	for name := range strings.SplitSeq(path, ".") {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal(data, &fields)
		data = fields[name]
	}
	return regexp.MustCompile(`(sha256:.{6}).{58}`).ReplaceAllString(string(data), "$1")
}

// TestStories runs the files in testdata/stories. Each has a directory of its own, and these commands:
//
//	file name=PATH                         writes the input to a file
//	load [env=(A=b,…)] [show=(FIELD,…)]    loads the input, and prints its notes and the fields of each service
//	     [stored=(A=b,…)]                  with these variables in the cluster
//	     [plain=(A=b,…)]                   likewise, for variables that are no secrets
//	     [offline]                         without a cluster, as `mezzo up --check` does
//
// The expected meanings are those of the Compose specification, and of docs/guides/services.md where they differ.
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		dir := filepath.Join(t.TempDir(), "shop")
		write := func(name, content string) {
			name = filepath.Join(dir, name)
			_ = os.MkdirAll(filepath.Dir(name), 0o755)
			if err := os.WriteFile(name, []byte(content+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			args := map[string][]string{}
			for _, a := range d.CmdArgs {
				args[a.Key] = a.Vals
			}
			if d.Cmd == "file" {
				write(args["name"][0], d.Input)
				return ""
			}
			write("compose.yaml", d.Input)
			o := Options{Dir: dir, Environ: append(args["env"], "PWD="+dir), Profiles: args["profile"]}
			o.Stored = func(string) (map[string]StoredVariable, error) {
				all := map[string]StoredVariable{}
				for _, pair := range args["stored"] {
					name, value, _ := strings.Cut(pair, "=")
					all[name] = StoredVariable{Empty: value == ""}
				}
				for _, pair := range args["plain"] {
					name, value, _ := strings.Cut(pair, "=")
					all[name] = StoredVariable{Empty: value == "", Plain: true, Value: value}
				}
				return all, nil
			}
			if _, ok := args["offline"]; ok {
				o.Stored = nil
			}
			r, err := Load(t.Context(), o)
			if err != nil {
				return err.Error()
			}
			if name := ProjectName(t.Context(), o); name != r.Project.Name && r.Count(Refused) == 0 {
				t.Errorf("ProjectName returns %q, but the project is %q", name, r.Project.Name)
			}
			out := showNotes(r, Honoured) + showNotes(r, Adapted) + showNotes(r, Refused)
			for i, s := range r.Project.Services {
				for _, field := range args["show"] {
					if text := showField(&r.Project.Services[i], field); text != "" {
						out += fmt.Sprintf("%s/%s %s = %s\n", r.Project.Name, s.Name, field, text)
					}
				}
			}
			return out
		})
	})
}

var (
	// examplePattern matches a Compose file in a page, fenced or indented. A part of a file, which begins with another key, is left out.
	examplePattern = regexp.MustCompile("(?s)```yaml\n((?:name|services):.*?)```|\n\n( {4,}(?:name|services):[^\n]*\n(?: {4}[^\n]*\n)+)")
	mountedPattern = regexp.MustCompile(`"\./[^:"]+:`)
	usedPattern    = regexp.MustCompile(`\$\{(\w+)(?::\?)?\}`)
)

// TestExamplesInDocs checks that each Compose file that a page shows loads, and that nothing in it is refused.
func TestExamplesInDocs(t *testing.T) {
	pages := []string{"../../README.md"}
	for _, pattern := range []string{"*.md", "*/*.md", "*/*/*.md"} {
		found, _ := filepath.Glob("../../docs/" + pattern)
		pages = append(pages, found...)
	}
	examples := 0
	for _, page := range pages {
		text, _ := os.ReadFile(page)
		for _, m := range examplePattern.FindAllStringSubmatch(string(text), -1) {
			file := m[1] + m[2]
			if strings.Contains(file, "…") { // it leaves lines out
				continue
			}
			examples++
			o := Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: strings.NewReader(file)}
			for _, variable := range usedPattern.FindAllStringSubmatch(file, -1) {
				o.Environ = append(o.Environ, variable[1]+"=value")
			}
			for _, name := range append(mountedPattern.FindAllString(file, -1), "Dockerfile") {
				if err := os.WriteFile(filepath.Join(o.Dir, strings.Trim(name, `":`)), nil, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if r, err := Load(t.Context(), o); err != nil {
				t.Errorf("%s:\n%s\n%v", page, file, err)
			} else if r.Count(Refused) > 0 {
				t.Errorf("%s:\n%s\n%s", page, file, showNotes(r, Refused))
			}
		}
	}
	if examples < 20 {
		t.Errorf("found only %d examples: has their form changed?", examples)
	}
}

// FuzzLoad checks that no file causes a panic, and that an admitted project is valid after its way through JSON.
func FuzzLoad(f *testing.F) {
	for _, name := range []string{"refused.yaml", "marathon.json"} {
		data, _ := os.ReadFile("testdata/every/" + name)
		f.Add(data)
	}
	f.Add([]byte("services:\n  a: {image: a, ports: ['80-81:80'], volumes_from: [a], ulimits: {nofile: 1}, x-mezzo: {retries: 1}}"))
	dir := filepath.Join(f.TempDir(), "empty")
	f.Fuzz(func(t *testing.T, data []byte) {
		if bytes.Contains(data, []byte("..")) || bytes.Contains(data, []byte("~")) {
			return // it would pack directories of this machine
		}
		r, err := Load(t.Context(), Options{Dir: dir, Files: []string{"-"}, Stdin: bytes.NewReader(data)})
		if err != nil || r.Count(Refused) > 0 {
			return
		}
		received := r.Project.Clone()
		received.SetDefaults()
		if problems := received.Validate(); len(problems) > 0 {
			t.Errorf("the client admits what the server refuses: %v", problems)
		}
	})
}

// TestPlace checks which names count as chosen, and that a password that is also a directory's name is not starred there.
func TestPlace(t *testing.T) {
	const file = `services: {db: {image: db, volumes: ["${DATA}:/data"], command: ["${DB_PASSWORD}", "${API_KEY}"]}}`
	for _, c := range []struct {
		top, flag, variable string
		named               bool
	}{{}, {top: "name: shop\n", named: true}, {flag: "shop", named: true}, {variable: "shop", named: true}} {
		o := Options{Dir: t.TempDir(), Name: c.flag}
		o.Environ = []string{"DATA=./postgres", "DB_PASSWORD=postgres", "API_KEY=hunter2", "COMPOSE_PROJECT_NAME=" + c.variable}
		if err := os.WriteFile(filepath.Join(o.Dir, "compose.yaml"), []byte(c.top+file), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := Load(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		if _, place := Locate(t.Context(), o); place != r.Place || place != (Place{o.Dir, c.named, c.flag+c.variable != ""}) {
			t.Errorf("%+v: Locate returns %+v, and Load %+v", c, place, r.Place)
		}
		if got := r.MaskNames("./postgres hunter2") + " " + r.Mask("postgres"); got != "./postgres *** ***" {
			t.Errorf("the masked texts are %q", got)
		}
	}
}

// TestAcceptsMigrations checks that only the key of its own is consent, and that it survives `mezzo up SERVICE`.
func TestAcceptsMigrations(t *testing.T) {
	for extension, want := range map[string]bool{"": false, "rollback_after_migration: false": false, "rollback_after_migration: true": true} {
		file := "{x-mezzo: {" + extension + "}, " +
			"services: {worker: {image: w}, web: {image: w, deploy: {update_config: {failure_action: rollback}}}}}"
		r, err := Load(t.Context(), Options{Dir: t.TempDir(), Name: "shop", Files: []string{"-"}, Stdin: strings.NewReader(file)})
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Select([]string{"worker"}, true); err != nil || r.Project.AcceptsMigrations != want {
			t.Errorf("with %q: got %t, %v", extension, r.Project.AcceptsMigrations, err)
		}
	}
}

// TestKinds checks the table in docs/reference/restarts.md.
func TestKinds(t *testing.T) {
	for keys, want := range map[string]string{
		"":                                      "on-interruption command",
		"healthcheck: {disable: true}":          "on-interruption command",
		"x-mezzo: {ready_ports: []}":            "on-interruption command",
		"deploy: {update_config: {delay: 1s}}":  "on-interruption command",
		"restart: on-failure":                   "on-failure command",
		"expose: [80]":                          "on-failure command",
		"scale: 2":                              "on-failure command",
		"ports: ['80']":                         "on-failure server",
		"x-mezzo: {https: 'shop.example:80'}":   "on-failure server",
		"x-mezzo: {ready_ports: [80]}":          "on-failure server",
		"healthcheck: {test: 'true'}":           "on-failure server",
		"deploy: {replicas: 1}":                 "any server",
		"deploy: {mode: global}":                "any server",
		"deploy: {restart_policy: {delay: 1s}}": "any server",
		"restart: unless-stopped":               "any server",
		"restart: 'no'":                         "none migration",
		"restart: 'no', ports: ['80']":          "none command",
		"deploy: {mode: replicated-job}":        "on-failure migration",
		"x-mezzo: {schedule: '@daily'}":         "on-failure cron job",
	} {
		file := "services: {app: {image: a, " + keys + "}}"
		r, err := Load(t.Context(), Options{Dir: t.TempDir(), Name: "shop", Files: []string{"-"}, Stdin: strings.NewReader(file)})
		if err != nil {
			t.Fatal(err)
		}
		if s := &r.Project.Services[0]; string(s.Restart.Condition)+" "+string(s.Kind()) != want {
			t.Errorf("with %q: got %s %s, want %s", keys, s.Restart.Condition, s.Kind(), want)
		}
	}
}

// TestStrict checks each way in which a variable without a value can reach a service.
func TestStrict(t *testing.T) {
	for _, c := range []struct {
		keys, envFile string
		refused       bool
	}{
		{`environment: {A: "${UNSET}"}`, "", true},
		{`environment: {A: "$EMPTY"}`, "", true},
		{`command: "run ${UNSET}"`, "", true},
		{`environment: [UNSET]`, "", true},
		{`environment: {EMPTY: }`, "", true},
		{`environment: {A: "${URL}"}`, "URL=db://${UNSET}@db", true},
		{`env_file: .env`, "URL=db://${EMPTY}@db", true},
		{`env_file: .env`, "A=${UNSET:-}\nB=${UNSET}", true},
		{`environment: {A: "${A}"}`, "# or ${UNSET:-x}\nA=x$UNSET", true},
		{`command: "run ${UNSET:-x} ${UNSET}"`, "", true},
		{`command: "run ${UNSET:+--at=${UNSET}} ${SET:-${UNSET}}"`, "A=${UNSET:-1}\nB=${A:?}\nC=${B}${A:-${UNSET}}", false},
		{`env_file: .env`, "A=1\nB=${A}${SET}${UNSET:-}\nC=", false},
		{`environment: {A: "${SET}", B: "${UNSET:-}", EMPTY: "${EMPTY:-}", C: "", D: "$$UNSET"}`, "", false},
	} {
		for _, strict := range []bool{false, true} {
			o := Options{Dir: t.TempDir(), Name: "shop", Environ: []string{"SET=1", "EMPTY="}, Strict: strict}
			for name, text := range map[string]string{".env": c.envFile, "compose.yaml": "services: {web: {image: web, " + c.keys + "}}"} {
				if err := os.WriteFile(filepath.Join(o.Dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			r, err := Load(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			if want := strict && c.refused; (r.Count(Refused) > 0) != want {
				t.Errorf("%s with %q, strict %v: want a refusal: %v, got %q", c.keys, c.envFile, strict, want, showNotes(r, Refused))
			}
		}
	}
}
