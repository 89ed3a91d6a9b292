package compose

import (
	"strings"

	"mezzo/internal/sorted"
	"mezzo/internal/spell"
)

// keyTree arranges rules by the parts of their paths.
type keyTree struct {
	rule
	children map[string]*keyTree // empty if the rule covers the whole value
}

func newKeyTree(rules []rule) *keyTree {
	root := &keyTree{}
	for _, r := range rules {
		for path := range strings.FieldsSeq(r.keys) {
			node := root
			for part := range strings.SplitSeq(path, ".") {
				if node.children == nil {
					node.children = map[string]*keyTree{}
				}
				if node.children[part] == nil {
					node.children[part] = &keyTree{}
				}
				node = node.children[part]
			}
			node.rule = r
		}
	}
	return root
}

// reportKeys adds a note for each key of the merged files, except within inactive services.
func (t *translator) reportKeys(model map[string]any) {
	services, file := newKeyTree(serviceRules), newKeyTree(fileRules)
	for _, section := range []string{"services", "jobs"} {
		definitions, _ := model[section].(map[string]any)
		for name, definition := range definitions {
			if s := t.active[name]; s != nil {
				if use, ok := s.in.Networks["default"]; ok && use == nil && len(s.in.Networks) == 1 {
					keys, _ := definition.(map[string]any)
					delete(keys, "networks") // compose-go adds it to a service without networks
				}
				services.report(s.reporter, "", definition)
			}
		}
		delete(model, section)
	}
	for _, section := range []string{"networks", "volumes", "configs", "secrets"} {
		definitions, _ := model[section].(map[string]any)
		for name := range definitions {
			if key := section + "." + name; !t.used[key] {
				t.adapt(key, "no effect: no active service uses it")
				delete(definitions, name)
			}
		}
	}
	file.report(t.reporter, "", model)
}

// report adds notes for the keys within value, which is at path. An honoured key gets a note only at the
// top of a service, and directly below deploy and x-mezzo.
func (k *keyTree) report(r reporter, path string, value any) {
	if list, ok := value.([]any); ok {
		for _, item := range list {
			k.report(r, path, item)
		}
	}
	mapping, _ := value.(map[string]any)
	for name, value := range mapping {
		child, key := k.children[name], strings.TrimPrefix(path+"."+name, ".")
		if named := k.children["*"]; named != nil {
			child = named
			if r.service != "" {
				key = path // "networks.priority" reads better than "networks.front.priority"
			}
		}
		switch {
		case child == nil && strings.HasPrefix(name, "x-") && spell.Closest(name, []string{extensionKey}) == "":
			// The specification reserves these for other programs, and for YAML's anchors.
		case child == nil:
			r.refuse(key, "%s", k.unknown(name, value))
		case child.outcome != Honoured:
			if !isEmpty(value) {
				r.add(child.outcome, key, child.text)
			}
		default:
			if r.service != "" && (path == "" || path == "deploy" || path == extensionKey) && key != "deploy" && key != extensionKey {
				r.add(Honoured, key, "")
			}
			if len(child.children) > 0 {
				child.report(r, key, value)
			}
		}
	}
}

// unknown returns the message for a key that is not among k's children.
func (k *keyTree) unknown(name string, value any) string {
	if near := spell.Closest(name, sorted.Keys(k.children)); near != "" {
		return "unknown key; did you mean " + near + "?"
	}
	if mapping, _ := value.(map[string]any); k.children["services"] != nil && (mapping["image"] != nil || mapping["build"] != nil) {
		return "this looks like a service; put it under the key `services`"
	}
	return "unknown key here; check its indentation, or remove it"
}

// isEmpty reports whether a value asks for nothing.
func isEmpty(value any) bool {
	switch v := value.(type) {
	case map[string]any:
		return len(v) == 0
	case []any:
		return len(v) == 0
	}
	return value == nil || value == false || value == ""
}
