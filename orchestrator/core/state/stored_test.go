package state

import (
	"encoding/json"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// These are the fields of stored records, with all flags set.
const (
	fullTask = `"id":"t","version":2,"agent":"a","host":"h","size":{"cpu":1,"mem":2},"state":1,"message":"\u003cm\u003e",` +
		`"address":"10.0.0.1","ending":"e","not_listening":"n","port_reason":"r","listening":"80","unopened":"82","misbound":TIME,` +
		`"awaits":"81","defect":"d","stale":"st","kept":"k","unwritten":true,"unwritten_volumes":"[]","disk":"di",` +
		`"port":5051,"creates":true,"launched":TIME,"running":TIME,"ready":TIME,"ended":TIME,"orphaned":TIME,"lease":45,"fenced":TIME,` +
		`"unhealthy":true,"frozen":true,"passed":true,"proven":true,"by_tag":true,"stopping":true,"spared":true,"condemned":true`
	fullVolume = `"name":"v","kind":"named","project":"p","created":TIME,"aliases":["w"],"mounted":"w","agent":"a","disk":"d",` +
		`"host":"h","port":5051,"touched":true,"constraints":[{"field":"f","operator":"==","value":"x"}],` +
		`"exists":true,"machine":true,"foreign":true,"external":true,` +
		`"owned":true,"dropped":true,"directory":"/d","writers":["p/s"],"follows":"ann","format":1,"former":{"agent":"b"},` +
		`"copies":["h"],"mixed":"m","unclaimed":true,"target":"/t","needs_no_image":true,"unreported":TIME,"left_agent":"l",` +
		`"pinned":true,"generation":3,"unconfirmed":[2]`
)

// flags is a set of the names of a record's flags.
type flags map[string]bool

var flagPattern = regexp.MustCompile(`,"(\w+)":true`)

// eachCombination calls f with every subset of the flags in a full record.
func eachCombination(full string, f func(flags)) {
	all := flagPattern.FindAllStringSubmatch(full, -1)
	for bits := range 1 << len(all) {
		set := flags{}
		for i, match := range all {
			set[match[1]] = bits&(1<<i) != 0
		}
		f(set)
	}
}

// in returns the fields of a full record without the flags that are not set.
func (set flags) in(full string) string {
	for name, isSet := range set {
		if !isSet {
			full = strings.Replace(full, `,"`+name+`":true`, "", 1)
		}
	}
	return strings.ReplaceAll(full, "TIME", `"2026-01-02T03:04:05Z"`)
}

// loadAndSave decodes a record, and checks the JSON with which it would be saved.
func loadAndSave[T any](t *testing.T, stored, want string) (record T) {
	t.Helper()
	if err := json.Unmarshal([]byte(stored), &record); err != nil {
		t.Fatal(err)
	}
	fields := func(text string) (all map[string]any) {
		if err := json.Unmarshal([]byte(text), &all); err != nil {
			t.Fatal(err)
		}
		return all
	}
	if got := string(Encode(record)); !reflect.DeepEqual(fields(got), fields(want)) {
		t.Fatalf("loaded %s\n saved %s\n  want %s", stored, got, want)
	}
	return record
}

// TestStoredTaskFlags checks that each combination of flags is saved as it was loaded, unless it contradicts itself.
func TestStoredTaskFlags(t *testing.T) {
	healths := map[[3]bool]Health{{}: Healthy, {true}: Unhealthy, {true, true}: Spared, {true, false, true}: Condemned}
	readinesses := map[[2]bool]Readiness{{}: NeverReady, {true}: OnceReady, {true, true}: Proven}
	eachCombination(fullTask, func(set flags) {
		stored := set.in(fullTask)
		set["passed"] = set["passed"] || set["proven"]
		set["unhealthy"] = set["unhealthy"] || set["spared"] || set["condemned"]
		set["spared"] = set["spared"] && !set["condemned"]
		want := set.in(fullTask)

		task := loadAndSave[*Task](t, "{"+stored+"}", "{"+want+"}")
		health := healths[[3]bool{set["unhealthy"], set["spared"], set["condemned"]}]
		readiness := readinesses[[2]bool{set["passed"], set["proven"]}]
		if task.Health != health || task.Readiness != readiness {
			t.Fatalf("%v: got the states %d and %d, want %d and %d", set, task.Health, task.Readiness, health, readiness)
		}
		loadAndSave[Attempt](t, `{"slot":3,`+stored+"}", `{"slot":3,`+want+"}")
	})
}

func TestWarnedIsStoredAsSpared(t *testing.T) {
	warned, spared := Encode(TaskRecord{Health: Warned}), Encode(TaskRecord{Health: Spared})
	if string(warned) != string(spared) {
		t.Errorf("got %s, want %s", warned, spared)
	}
}

// TestStoredVolumeFlags is like TestStoredTaskFlags for volumes.
func TestStoredVolumeFlags(t *testing.T) {
	ownerships := map[[2]bool]Ownership{{}: Unowned, {true}: Owned, {false, true}: Foreign}
	stages := map[[2]bool]DataStage{{}: DataAbsent, {true}: DataAwaited, {false, true}: DataPossible, {true, true}: DataPresent}
	eachCombination(fullVolume, func(set flags) {
		stored := set.in(fullVolume)
		set["owned"] = set["owned"] && !set["foreign"]
		v := loadAndSave[VolumeRecord](t, "{"+stored+"}", "{"+set.in(fullVolume)+"}")
		ownership, stage := ownerships[[2]bool{set["owned"], set["foreign"]}], stages[[2]bool{set["exists"], set["touched"]}]
		if v.Ownership != ownership || v.Stage() != stage {
			t.Fatalf("%v: got the states %d and %d, want %d and %d", set, v.Ownership, v.Stage(), ownership, stage)
		}
	})
}
