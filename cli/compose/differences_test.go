package compose

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// TestDifferences checks which services get which rows.
func TestDifferences(t *testing.T) {
	const file = `
services:
  plain: {image: a}
  explicit: {image: a, restart: always, init: false, read_only: true, healthcheck: {disable: true}}
  files: {image: a, expose: [80], volumes: ["./data:/data"]}
  host: {image: a, network_mode: host}
`
	r, err := Load(t.Context(), Options{Dir: t.TempDir(), Files: []string{"-"}, Stdin: strings.NewReader(file)})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{}
	for _, n := range r.Notes {
		if n.Outcome == Differs {
			got[n.Key] = append(got[n.Key], n.Service)
		}
	}
	for id, want := range map[string]string{
		"failed-tasks": "files", "unhealthy-tasks": "files", "own-files": "files host plain", "init": "files host plain",
		"rolling-updates": "explicit files host plain", "uploaded-paths": "files", "permissions": "host",
	} {
		if !slices.Equal(got[id], strings.Fields(want)) {
			t.Errorf("%s applies to %v, want %s", id, got[id], want)
		}
	}
}

// TestDifferencesAreComplete checks that each row has all its texts, a name of its own, and a line that fits a plan.
func TestDifferencesAreComplete(t *testing.T) {
	seen := map[string]bool{}
	for _, d := range differences {
		if slices.Contains([]string{d.id, string(d.reason), d.docker, d.mezzo, d.advice}, "") || seen[d.id] || len(d.mezzo) > 120 {
			t.Errorf("%q lacks a text, appears twice, or has more than 120 characters for the plan", d.id)
		}
		seen[d.id] = true
	}
}

// notCompared lists the honoured keys that no story of test/compat/conformance has, by the reason. A key covers those below it.
var notCompared = map[string]string{
	"Docker Compose has no such key, or ignores it": "x-mezzo jobs triggers deploy.mode deploy.endpoint_mode deploy.placement " +
		"volumes.*.x-mezzo deploy.update_config deploy.rollback_config deploy.labels deploy.restart_policy.window " +
		"deploy.resources.reservations.generic_resources ports.mode configs.*.external configs.*.name secrets.*.external secrets.*.name",
	"a container can't see it":                 "pull_policy label_file annotations",
	"the same builder does the work":           "build",
	"Debian 12's engine is too old for it":     "healthcheck.start_interval volumes.volume.subpath",
	"it needs hardware, or all capabilities":   "gpus deploy.resources.reservations.devices blkio_config privileged",
	"weights differ between cgroups v1 and v2": "cpu_shares deploy.resources.reservations.cpus",
	"each use is adapted":                      "external_links networks.*.ipv4_address volumes.bind.propagation",
}

// TestHonouredKeysAreCompared checks that Docker has been asked about each honoured key.
func TestHonouredKeysAreCompared(t *testing.T) {
	services, file := newKeyTree(serviceRules), newKeyTree(fileRules)
	compared := map[*keyTree]bool{}
	names, _ := filepath.Glob("../../test/compat/conformance/testdata/*/*.yaml")
	for _, name := range names {
		var document map[string]any
		data, _ := os.ReadFile(name)
		if err := yaml.Unmarshal(data, &document); err != nil {
			t.Fatal(err)
		}
		eachKey(document, nil, func(path []string, _ map[string]any) {
			if path[0] == "services" && len(path) > 2 {
				compared[services.find(path[2:])] = true
			} else {
				compared[file.find(path)] = true
			}
		})
	}
	excused := strings.Fields(strings.Join(slices.Collect(maps.Values(notCompared)), " "))
	for tree, rules := range map[*keyTree][]rule{services: serviceRules, file: fileRules} {
		for _, r := range rules {
			for key := range strings.FieldsSeq(r.keys) {
				isExcused := slices.ContainsFunc(excused, func(e string) bool { return strings.HasPrefix(key+".", e+".") })
				if r.outcome == Honoured && !isExcused && !compared[tree.find(strings.Split(key, "."))] {
					t.Errorf("%s counts as honoured, but no story of test/compat/conformance has it", key)
				}
			}
		}
	}
}
