package cli_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/services"
	"mezzo/cli"
	"mezzo/cli/origin"
)

// dataCluster is a fake master that keeps volumes and asks questions. Commands send one request at a time.
type dataCluster struct {
	*cluster
	volumes   services.Volumes
	questions func(plans int, choice services.DataChoice) []services.DataQuestion // plans counts from 1
	plans     int
	purges    int      // the reads of the volumes after which a purged copy is gone
	changes   []string // the requests that have changed something
	origin    services.Origin
	refusal   int // the status with which a read of the volumes fails; 0 if it succeeds
}

// answersOf returns the JSON of a choice, which has only the answers that are given.
func answersOf(choice services.DataChoice) string {
	text, _ := json.Marshal(choice) // It has only booleans.
	return string(text)
}

func newDataCluster(t *testing.T, volumes string) *dataCluster {
	c := &dataCluster{cluster: drainCluster(t)}
	if err := json.Unmarshal([]byte(volumes), &c.volumes); err != nil {
		t.Fatal(err)
	}
	mux := c.server.Config.Handler.(*http.ServeMux)
	serve := func(path string, answer func(decode func(any)) any) {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == services.VolumesPath && c.refusal != 0 {
				http.Error(w, "the list has failed", c.refusal)
				return
			}
			_ = json.NewEncoder(w).Encode(answer(func(request any) { _ = json.NewDecoder(r.Body).Decode(request) }))
		})
	}
	serve("/services/", func(func(any)) any { return struct{}{} })
	serve("GET "+services.VolumesPath, func(func(any)) any {
		if c.purges--; c.purges == 0 {
			c.volumes.Copies = slices.DeleteFunc(c.volumes.Copies, func(old services.OldCopy) bool {
				return slices.Contains(c.changes, "purge_volume "+old.Name)
			})
		}
		return c.volumes
	})
	serve("POST "+services.VerdictPath, func(func(any)) any { return services.Verdict{Outcome: services.Succeeded} })
	serve("POST "+services.PlanPath, func(decode func(any)) any {
		var s services.Submission
		decode(&s)
		c.plans++
		c.origin = *s.Origin
		return services.Plan{Project: s.Project.Name, Questions: c.questions(c.plans, s.Data)}
	})
	serve("POST "+services.SubmitPath, func(decode func(any)) any {
		var s services.Submission
		decode(&s)
		c.changes = append(c.changes, "submit "+answersOf(s.Data))
		return services.Plan{Project: s.Project.Name}
	})
	serve("POST "+services.CommandPath, func(decode func(any)) any {
		var command services.Command
		decode(&command)
		c.changes = append(c.changes, fmt.Sprint(command.Verb, " ", command.Volume))
		if command.Verb == services.RemoveVolume {
			c.volumes.Volumes = slices.DeleteFunc(c.volumes.Volumes, func(v services.Volume) bool { return v.Name == command.Volume })
			deleted := services.OldCopy{Name: command.Volume + "@9", Kind: services.Deleted, Expires: time.Unix(now, 0)}
			c.volumes.Copies = append(c.volumes.Copies, deleted)
		}
		c.purges = 2
		return services.Plan{}
	})
	return c
}

// expect runs a command, in a terminal unless typed is empty. It checks a part of the output, and the changes.
func (c *dataCluster) expect(line, typed, want string, changes ...string) {
	c.t.Helper()
	var d cli.Deps
	if typed != "" {
		d = cli.Deps{Keyboard: silentKeyboard{}, Stdin: strings.NewReader(typed)}
	}
	c.plans, c.changes = 0, nil
	r := executeWith(c.t, d, append(strings.Fields(line), "--master="+c.addr())...)
	if got := fmt.Sprintf("%s%s%v, code %d", r.stdout, r.stderr, r.err, r.code); !strings.Contains(got, want) || !slices.Equal(c.changes, changes) {
		c.t.Errorf("mezzo %s, typed %q: changes %q, want %q; got\n%s\nwant %q", line, typed, c.changes, changes, got, want)
	}
}

func writeComposeFile(t *testing.T, text string) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("compose.yaml", []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestUpAsks checks that a submission carries an answer only if the user has given it for each question that it would answer.
func TestUpAsks(t *testing.T) {
	writeComposeFile(t, "name: shop\nservices: {db: {image: 'file:///db.tar'}}")
	c := newDataCluster(t, "{}")
	empty := services.DataQuestion{Volume: "a", Text: "db would start EMPTY", Keep: "keep a", Leave: "start empty"}
	other := services.DataQuestion{Volume: "b", Text: "b would stay behind", Keep: "keep b", Leave: "leave b"}
	move := services.DataQuestion{Volume: "c", Text: "c must move", Keep: "move c"}
	writer := services.DataQuestion{Volume: "a", Text: "a would get two writers", Share: "share a"}
	ask := func(all ...services.DataQuestion) {
		c.questions = func(int, services.DataChoice) []services.DataQuestion { return all }
	}
	const none, keep, leave = "submit {}", `submit {"keep":true}`, `submit {"leave":true}`

	ask()
	c.expect("up -d", "", "code 0", none)
	ask(empty)
	c.expect("up -d", "", "db would start EMPTY; to go on, add --keep-data or --leave-data, code 1")
	c.expect("up -d --share-data", "", "nothing has changed")
	c.expect("up --dry-run", "keep\n", "Data: db would start EMPTY\n  --keep-data   keep a\n  --leave-data  start empty\n<nil>")
	c.expect("up --dry-run --exit-code", "", "code 2")
	c.expect("up -d --keep-data", "", "chosen: --keep-data  keep a", keep)
	c.expect("up -d", "\n", "(keep/leave/cancel) nothing has changed")
	c.expect("up -d", "leave\n", "code 0", leave)

	ask(services.DataQuestion{Volume: "a", Text: "a lacks migrate", Rerun: "run it", Skip: "skip it"})
	c.expect("up -d --keep-data --leave-data --share-data", "", "to go on, add --rerun-migrations or --skip-migrations, code 1")
	c.expect("up -d", "rerun\n", "What should happen to the migration? (rerun/skip/cancel)", `submit {"rerun":true}`)
	c.expect("up -d --skip-migrations", "", "chosen: --skip-migrations  skip it", `submit {"skip":true}`)

	ask(empty, move) // Keep would also decide the first question.
	c.expect("up -d", "leave\nkeep\n", "c must move; to go on, add --keep-data")

	c.questions = func(_ int, choice services.DataChoice) []services.DataQuestion { // An answer raises a question.
		if choice.Keep {
			return []services.DataQuestion{empty, writer}
		}
		return []services.DataQuestion{empty}
	}
	c.expect("up -d", "keep\nshare\n", "(share/cancel)", `submit {"keep":true,"share":true}`)

	c.questions = func(plans int, _ services.DataChoice) []services.DataQuestion { // A question comes up during the upload.
		return []services.DataQuestion{empty, other}[:min(2, max(1, plans-1))]
	}
	c.expect("up -d", "leave\n", "b would stay behind")
	c.expect("up -d", "leave\nleave\n", "code 0", leave)

	ask()
	c.expect("up -d -p second", "", "code 0", none)
	if !c.origin.Instance {
		t.Errorf("the master gets the origin %+v", c.origin)
	}
}

// TestDownVolumes checks which volumes `mezzo down --volumes` deletes.
func TestDownVolumes(t *testing.T) {
	const volumes = `{"volumes": [
	  {"project": "shop", "name": "own", "owned": true}, {"project": "shop", "name": "external", "external": true},
	  {"project": "shop", "name": "external_now", "owned": true}, {"project": "blog", "name": "foreign", "owned": true},
	  {"project": "shop", "name": "renamed", "aliases": ["first"], "owned": true}, {"project": "shop", "name": "each_2", "owned": true},
	  {"project": "shop", "name": "undeclared", "owned": true}, {"project": "shop", "name": "unmarked"},
	  {"project": "shop", "name": "current", "aliases": ["former"], "owned": true},
	  {"project": "shop", "name": "data", "owned": true, "directory": "./data"},
	  {"project": "shop", "name": "lent", "owned": true, "claims": [{"project": "blog"}]}]}`
	const rest = `
services:
  db: {image: db, volumes: ["one:/a", "two:/b", "each:/c"]}
volumes:
  one: {name: renamed}
  two: {name: unmarked}
  each: {name: "each_{{.Task.Slot}}"}
  unmounted: {name: own}
  outdated: {name: former}
  external_now: {external: true}
`
	removal := func(names string) (changes []string) {
		for name := range strings.FieldsSeq(names) {
			changes = append(changes, "remove_volume "+name)
		}
		return changes
	}
	const down = "down --volumes shop"
	writeComposeFile(t, "name: shop"+rest)
	newDataCluster(t, volumes).expect(down, "", "undelete own` brings it back until 2027-01-15T08:00:00Z", removal("own renamed each_2")...)
	newDataCluster(t, volumes).expect(down, "no\n", "3 volumes of project shop in team , in the cluster prod at ")
	newDataCluster(t, volumes).expect(down, "yes\n", "keep their data: external, ", removal("own renamed each_2")...)
	old := newDataCluster(t, volumes)
	old.revision = 6
	old.expect(down, "", "runs a release before 0.4.0")
	for _, file := range []string{"name: other" + rest, "name: other\nservices: {db: {imag: db}}"} {
		writeComposeFile(t, file)
		newDataCluster(t, volumes).expect(down+" --yes", "no\n", "code 0", removal("own external_now renamed each_2 undeclared current")...)
	}
	writeComposeFile(t, "name: other"+rest) // shop is a second instance of this file
	second := newDataCluster(t, volumes)
	second.volumes.Origins = []services.Origin{origin.Of(t.Context(), t.TempDir())}
	second.volumes.Origins[0].Instance = true
	second.expect(down, "", "code 0", removal("own renamed each_2")...)
	renamed := newDataCluster(t, volumes)
	here, _ := os.Getwd()
	renamed.volumes.Origins = []services.Origin{origin.Of(t.Context(), here)}
	renamed.expect(down, "", "code 0", removal("own renamed each_2")...)
	newDataCluster(t, volumes).expect(down+" -f compose.yaml", "", "code 0", removal("own renamed each_2")...)
	newDataCluster(t, "{}").expect(down, "", "project shop has no volumes to delete")
	for _, file := range []string{"name: shop\nservices: {db: {imag: db}}", "name: ["} {
		writeComposeFile(t, file)
		newDataCluster(t, volumes).expect(down, "", "can't be loaded")
	}
}

const volumesWithCopies = `{
  "volumes": [{"team": "ann", "name": "db", "aliases": ["pg"], "stored_name": "pg", "agent_id": "m-S1", "host": "host2",
    "data": {"id": "d1", "generation": 3},
    "claims": [{"project": "shop", "service": "db", "target": "/data", "writes": true}],
    "old_copies": [{"name": "db", "stored_name": "pg", "kind": "unclaimed", "agent_id": "m-S0", "host": "host1"}]}],
  "copies": [{"team": "ann", "name": "db@7", "aliases": ["old"], "stored_name": "pg@7", "kind": "deleted", "host": "host1",
    "expires": "2027-01-20T00:00:00Z"},
    {"team": "ann", "name": "web@8", "kind": "deleted", "host": "host1"}, {"team": "ann", "name": "stray", "kind": "unclaimed", "host": "host1"}]}`

// TestRemoveCopies checks that each command deletes only the data that it names.
func TestRemoveCopies(t *testing.T) {
	fresh := func() *dataCluster { return newDataCluster(t, volumesWithCopies) }
	fresh().expect("volumes rm db", "", "undelete db", "remove_volume db")
	fresh().expect("volumes rm db --purge", "", "purged 1 deleted volume", "remove_volume db", "purge_volume db@9")
	fresh().expect("volumes purge db", "", "purged 1 deleted volume", "purge_volume db@7")
	fresh().expect("volumes purge --all", "yes\n", "purged 2 deleted volumes", "purge_volume db@7", "purge_volume web@8")
	c := fresh()
	c.expect("volumes purge --all", "no\n", "nothing has changed")
	c.expect("volumes purge db stray", "", `no deleted volume "stray"`)
	c.expect("volumes rm stray", "", "`mezzo volumes rm host1 stray` deletes it")
	c.expect("volumes rm host1 db --login=team:ann", "", "") // It calls only the agent.
}

// TestFormerNames checks the commands that find a volume in the list, or at an agent. A former name must not lead them to the data.
func TestFormerNames(t *testing.T) {
	c := newDataCluster(t, volumesWithCopies)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE"}`)
	for _, command := range []string{
		"volumes rm pg --purge", "volumes rm host1 pg --login=team:ann", "volumes purge pg", "volumes export pg -", "describe volume pg",
	} {
		c.expect(command, "", "volume pg is now called db")
	}
	c.expect("volumes purge old", "", "volume old is now called db")
	c.expect("volumes rm pg@7", "", "volume pg@7 is now called db@7")
}

// TestArchiveErrorsShowCurrentName checks the errors of an agent, which knows a renamed volume only by its first name.
func TestArchiveErrorsShowCurrentName(t *testing.T) {
	c := newDataCluster(t, strings.ReplaceAll(volumesWithCopies, "m-S1", "m-S0"))
	c.set(master.Call_GET_STATE, strings.ReplaceAll(drainState(""), "10.0.0.1:5051", c.addr()))
	c.server.Config.Handler.(*http.ServeMux).HandleFunc(backup.VolumePath, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, fmt.Sprintf("volume %q is busy", backup.ParseVolume(r.URL.Query()).Name), http.StatusConflict)
	})
	for _, args := range [][]string{{"export", "db", "-"}, {"import", "host1", "db", t.TempDir()}} {
		r := c.run(append([]string{"volumes"}, args...)...)
		if got := fmt.Sprint(r.err); !strings.Contains(got, `volume "db" is busy`) || strings.Contains(got, "pg") {
			t.Errorf("%s: got %s", args[0], got)
		}
	}
}

// TestRemoveNeedsTheList checks that `mezzo volumes rm` never takes a volume that the masters have not listed for one that they lack.
// The agent would delete it for good.
func TestRemoveNeedsTheList(t *testing.T) {
	for _, status := range []int{http.StatusInternalServerError, http.StatusForbidden} {
		c := newDataCluster(t, volumesWithCopies)
		c.refusal = status
		c.expect("volumes rm host1 db --login=team:ann", "", "the list has failed")
		c.expect("volumes export db -", "", "the list has failed")
	}
	c := drainCluster(t)
	team := ""
	c.server.Config.Handler.(*http.ServeMux).HandleFunc("GET "+services.VolumesPath, func(w http.ResponseWriter, r *http.Request) {
		team = cmp.Or(team, r.URL.Query().Get("team"), "own")
		_ = json.NewEncoder(w).Encode(services.Volumes{})
	})
	if c.run("volumes", "rm", "host1", "db", "--login=team:bob"); team != "bob" {
		t.Errorf("the command has looked for bob's volume in the team %q", team)
	}
}

// TestListCopies checks that all copies and names are shown. The real read API converts the scheduler's answer.
func TestListCopies(t *testing.T) {
	c := newDataCluster(t, volumesWithCopies)
	c.set(master.Call_GET_STATE, `{"type":"GET_STATE"}`)
	list := strings.Join(strings.Fields(c.run("volumes").stdout+c.run("describe", "volume", "db", "--team=ann").stdout), " ")
	for _, want := range []string{
		"Former names: pg", "host1 db ann second copy", "host1 stray ann unclaimed", "db@7 ann deleted - - - can be undeleted until 2027-01-20",
		"Data: d1, generation 3", "shop/db all replicas /data writes up",
	} {
		if strings.Count(list, want) != 1 {
			t.Errorf("want %q once in %s", want, list)
		}
	}
}
