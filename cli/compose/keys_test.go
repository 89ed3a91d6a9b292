package compose

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"
	"go.yaml.in/yaml/v4"

	"mezzo/internal/sorted"
	"mezzo/internal/testenv"
)

var update = flag.Bool("update", false, "write the tables in docs/reference/compose.md")

// find returns the node whose rule applies to a path, or nil.
func (k *keyTree) find(path []string) *keyTree {
	if len(path) == 0 || k.keys != "" && (len(k.children) == 0 || k.outcome != Honoured) {
		return k
	}
	for _, name := range []string{path[0], "*"} {
		if child := k.children[name]; child != nil {
			return child.find(path[1:])
		}
	}
	return nil
}

// TestSchemaIsCovered checks that each key of the Compose schema has a rule, and that no rule names a key
// that the schema lacks.
func TestSchemaIsCovered(t *testing.T) {
	services, file := newKeyTree(serviceRules), newKeyTree(fileRules)
	reached := map[*keyTree]bool{}
	for _, p := range schema.AttributePaths() {
		tree, path := file, slices.DeleteFunc(p.Parts(), func(part string) bool { return part == "[]" })
		if (path[0] == "services" || path[0] == "jobs") && len(path) > 2 {
			tree, path = services, path[2:]
		}
		node := tree.find(path)
		if node == nil || node.keys == "" {
			t.Errorf("the key %s has no rule in keys.go", p)
		}
		reached[node] = true
	}
	for tree, rules := range map[*keyTree][]rule{services: serviceRules, file: fileRules} {
		for _, r := range rules {
			for key := range strings.FieldsSeq(r.keys) {
				if !reached[tree.find(strings.Split(key, "."))] && !strings.Contains(key, extensionKey) {
					t.Errorf("keys.go has the key %s, but the schema does not", key)
				}
			}
		}
	}
}

// eachKey calls visit for each key within value, with the mapping that contains it.
func eachKey(value any, path []string, visit func(path []string, parent map[string]any)) {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			eachKey(item, path, visit)
		}
	case map[string]any:
		for _, key := range sorted.Keys(v) {
			visit(append(path, key), v)
			eachKey(v[key], append(path, key), visit)
		}
	}
}

// excerpt returns document with only the named services, because large files load slowly.
func excerpt(document map[string]any, names []string) map[string]any {
	document = maps.Clone(document)
	if services, ok := document["services"].(map[string]any); ok {
		services = maps.Clone(services)
		maps.DeleteFunc(services, func(name string, _ any) bool { return !slices.Contains(names, name) })
		document["services"] = services
	}
	return document
}

// TestHonouredKeysHaveAnEffect removes one key at a time from the sample files, and expects another result.
// So no key can be listed as honoured and then be dropped by the translation.
func TestHonouredKeysHaveAnEffect(t *testing.T) {
	dir, _ := filepath.Abs("testdata/every")
	services, file, marathon := newKeyTree(serviceRules), newKeyTree(fileRules), newKeyTree(marathonRules)
	result := func(document any) (fingerprint string, r *Result) {
		data, _ := json.Marshal(document)
		r, err := Load(t.Context(), Options{Dir: dir, Files: []string{"-"}, Stdin: bytes.NewReader(data), Environ: []string{"VALUE=v"}})
		if err != nil {
			t.Fatal(err)
		}
		notes := slices.DeleteFunc(slices.Clone(r.Notes), func(n Note) bool { return n.Message == "" || n.Outcome == Differs })
		data, _ = json.Marshal([]any{r.Project, r.Builds, notes})
		return string(data), r
	}
	effective := map[*keyTree]bool{}
	for _, name := range []string{"compose.yaml", "refused.yaml", "marathon.json"} {
		var document map[string]any
		data, _ := os.ReadFile(filepath.Join(dir, name))
		if err := yaml.Unmarshal(data, &document); err != nil {
			t.Fatal(err)
		}
		baselines := map[string]string{} // by the names that excerpt has kept
		if _, r := result(document); name != "refused.yaml" && r.Count(Refused) > 0 {
			t.Fatalf("%s is refused:\n%s", name, showNotes(r, Refused))
		}
		eachKey(document, nil, func(path []string, parent map[string]any) {
			node := file.find(path)
			if path[0] == "apps" {
				node = marathon.find(path[1:])
			} else if (path[0] == "services" || path[0] == "jobs") && len(path) > 2 {
				node = services.find(path[2:])
			}
			if key := path[len(path)-1]; !effective[node] {
				kept := []string{"base", "front", "store", "a"} // they use the top-level definitions
				if path[0] == "services" && len(path) > 1 {
					kept = []string{"base", path[1]}
				}
				id := strings.Join(kept, " ")
				if baselines[id] == "" {
					baselines[id], _ = result(excerpt(document, kept))
				}
				value := parent[key]
				delete(parent, key)
				without, _ := result(excerpt(document, kept))
				effective[node] = without != baselines[id]
				parent[key] = value
			}
		})
	}
	for tree, rules := range map[*keyTree][]rule{services: serviceRules, file: fileRules, marathon: marathonRules} {
		for _, r := range rules {
			for key := range strings.FieldsSeq(r.keys) {
				if r.outcome == Honoured && !strings.HasPrefix(r.text, "changes nothing") && !effective[tree.find(strings.Split(key, "."))] {
					t.Errorf("%s counts as honoured, but it has no effect in testdata/every, or is missing there", key)
				}
			}
		}
	}
}

// TestReference compares the tables in docs/reference/compose.md with the rules and the differences.
func TestReference(t *testing.T) {
	var b strings.Builder
	b.WriteString("\n## Differences from Docker Compose\n\nWhat a file does under Docker Compose is the specification. " +
		"Apart from the keys that are adapted or refused, only these things differ. " +
		"`mezzo up --verbose` prints the rows that apply to your file, also with `--check` or `--dry-run`.\n")
	for _, why := range []reason{ofCluster, onPurpose} {
		fmt.Fprintf(&b, "\n### %s\n\n| name | Docker Compose | mezzo | what you can do |\n|---|---|---|---|\n", why)
		for _, d := range differences {
			if d.reason == why {
				fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", d.id, d.docker, d.mezzo, d.advice)
			}
		}
	}
	for _, section := range []struct {
		title string
		rules []rule
	}{{"Services and jobs", serviceRules}, {"Top-level keys", fileRules}, {"Marathon's JSON", marathonRules}} {
		fmt.Fprintf(&b, "\n## %s\n\n| keys | in mezzo |\n|---|---|\n", section.title)
		var ignored, refused []string // the check explains these keys, so the page only names them
		for _, r := range section.rules {
			var shown []string
			for key := range strings.FieldsSeq(r.keys) {
				if !slices.ContainsFunc(shown, func(parent string) bool { return strings.HasPrefix(key, parent+".") }) {
					shown = append(shown, key)
				}
			}
			if strings.HasPrefix(r.keys, extensionKey) {
				shown = strings.Fields(r.keys)
			}
			keys := "`" + strings.Join(shown, "`, `") + "`"
			switch {
			case r.outcome == Refused:
				refused = append(refused, keys)
			case r.outcome == Adapted && strings.HasPrefix(r.text, "no effect:"):
				ignored = append(ignored, keys)
			default:
				fmt.Fprintf(&b, "| %s | %s |\n", keys, r.text)
			}
		}
		fmt.Fprintf(&b, "\n**No effect:** %s.\n\n**Refused:** %s.\n", strings.Join(ignored, ", "), strings.Join(refused, ", "))
	}
	testenv.Generated(t, "../../docs/reference/compose.md", "./cli/compose", b.String()+"\n", *update)
}
