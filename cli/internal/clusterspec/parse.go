package clusterspec

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/internal/spell"
)

// Limits of a file. Aliases let a short text stand for a huge or endless one.
const (
	maxValues     = 2_000_000
	maxMergeDepth = 10
)

// parser reads the values of a file into c. After a problem it goes on, so that one run reports all of them.
type parser struct {
	c        *Cluster
	problems []Problem
	values   int // how many it has read
}

// Parse returns the Cluster that the top node of a YAML document describes, and the problems that it has by itself.
func Parse(top *yaml.Node) (*Cluster, []Problem) {
	p := &parser{c: New()}
	keys := fields{}
	for _, s := range sections {
		keys[s.key] = func(n *yaml.Node) {
			p.c.sections[s.key] = true
			s.parse(p, n)
		}
	}
	for _, e := range new(parser).entries(top) {
		if e.key == "services" || e.key == "apiVersion" {
			p.fail(e.line, "this file describes an application, not a cluster: `mezzo up` deploys a Compose file")
			return p.c, p.problems
		}
	}
	p.fields(top, keys)
	if p.values > maxValues {
		return p.c, []Problem{{Text: fmt.Sprintf("the file has more than %d values", maxValues), Reason: failure.Invalid}}
	}
	if len(p.c.sections) == 0 && len(p.problems) == 0 {
		p.fail(0, "the file is empty: an admin gets that of a cluster with `mezzo export`")
	}
	return p.c, SortProblems(p.problems)
}

func (p *parser) fail(line int, format string, args ...any) {
	if p.values <= maxValues {
		p.problems = append(p.problems, Problem{line, fmt.Sprintf(format, args...), failure.Invalid})
	}
}

// check records err, unless it is nil.
func (p *parser) check(line int, err error) {
	if err != nil {
		p.fail(line, "%s", errs.Text(err))
	}
}

// value follows an alias. It returns nil for an empty value, and for all values beyond the limit.
func (p *parser) value(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	p.values++
	if p.values > maxValues || n.ShortTag() == "!!null" {
		return nil
	}
	return n
}

// entry is a key of a mapping, with its value.
type entry struct {
	key   string
	line  int
	value *yaml.Node
}

// entries returns the entries of a mapping, including those that it merges with "<<". An empty value has none.
func (p *parser) entries(n *yaml.Node) []entry { return p.mergedEntries(n, 0) }

func (p *parser) mergedEntries(n *yaml.Node, depth int) (all []entry) {
	if n = p.value(n); n == nil {
		return nil
	}
	if n.Kind != yaml.MappingNode || depth > maxMergeDepth {
		p.fail(n.Line, "expecting keys with values, as in `name: value`")
		return nil
	}
	var merged []entry
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], pair[1]
		p.values++
		switch first, isRepeated := lines[key.Value]; {
		case key.Kind != yaml.ScalarNode:
			p.fail(key.Line, "a key must be a name; put it in quotes")
		case isRepeated:
			p.fail(key.Line, "the key %.80q is already in line %d", key.Value, first)
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			for _, source := range value.Content {
				merged = append(merged, p.mergedEntries(source, depth+1)...)
			}
		case key.ShortTag() == "!!merge":
			merged = append(merged, p.mergedEntries(value, depth+1)...)
		default:
			all = append(all, entry{key.Value, key.Line, value})
		}
		lines[key.Value] = key.Line
	}
	for _, e := range merged {
		if _, isOverridden := lines[e.key]; !isOverridden {
			all = append(all, e)
			lines[e.key] = e.line
		}
	}
	return all
}

// fields has the function that reads the value of each key of a mapping.
type fields map[string]func(*yaml.Node)

// fields reads a mapping that may have only the known keys. As in a Compose file, keys that begin with "x-" are free for anchors.
func (p *parser) fields(n *yaml.Node, known fields) {
	for _, e := range p.entries(n) {
		if read := known[e.key]; read != nil {
			read(e.value)
			continue
		}
		names := sortedKeys(known)
		switch guess := spell.Closest(e.key, names); {
		case strings.HasPrefix(e.key, "x-"):
		case guess != "":
			p.fail(e.line, "unknown key %.40q; did you mean %q?", e.key, guess)
		default:
			p.fail(e.line, "unknown key %.40q; the keys here are %s", e.key, strings.Join(names, ", "))
		}
	}
}

// items returns the items of a list. An empty value has none.
func (p *parser) items(n *yaml.Node) []*yaml.Node {
	if n = p.value(n); n == nil {
		return nil
	}
	if n.Kind != yaml.SequenceNode {
		p.fail(n.Line, "expecting a list, as in [a, b]")
		return nil
	}
	return n.Content
}

// text returns a value as it is written. It returns "" only after a problem.
func (p *parser) text(n *yaml.Node) string {
	switch v := p.value(n); {
	case v != nil && v.Kind != yaml.ScalarNode:
		p.fail(n.Line, "expecting a single value")
	case v == nil || v.Value == "":
		p.fail(n.Line, "the value is missing")
	default:
		return v.Value
	}
	return ""
}

// checked is like text, and records the error of check for the value.
func (p *parser) checked(n *yaml.Node, check func(string) error) string {
	text := p.text(n)
	if text != "" {
		p.check(n.Line, check(text))
	}
	return text
}

// textInto returns the function that reads a key into a string.
func (p *parser) textInto(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) { *into = p.text(n) }
}

// flagInto returns the function that reads a key into a bool. It accepts the words that Ansible's YAML has for true and false.
func (p *parser) flagInto(into *bool) func(*yaml.Node) {
	return func(n *yaml.Node) {
		switch text := strings.ToLower(p.text(n)); text {
		case "true", "yes", "on":
			*into = true
		case "false", "no", "off", "":
			*into = false
		default:
			p.fail(n.Line, "expecting true or false, not %.40q", text)
		}
	}
}

// names returns the different texts in a list, each with its line.
func (p *parser) names(n *yaml.Node) map[string]int {
	lines := map[string]int{}
	for _, item := range p.items(n) {
		name := p.text(item)
		if _, isRepeated := lines[name]; isRepeated {
			p.fail(item.Line, "%.80q is in this list twice", name)
		} else if name != "" {
			lines[name] = item.Line
		}
	}
	return lines
}
