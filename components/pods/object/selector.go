package object

import (
	"slices"
	"strings"
)

// Selector selects objects by their labels and fields. The zero value selects all.
type Selector struct{ terms []term }

// term is one condition of a Selector.
type term struct {
	field   bool // key names a field, and not a label
	key     string
	values  []string // nil if any value will do
	negated bool
}

// Limits of a selector's text. Spark lists the IDs of many executors in one term.
const maxSelectorBytes, maxTerms = 16 << 10, 32

// ParseSelector parses the parameters labelSelector and fieldSelector of a request for a kind.
//
// Errors: *Status.
func ParseSelector(kind Kind, labels, fields string) (Selector, error) {
	var s Selector
	if len(labels)+len(fields) > maxSelectorBytes {
		return s, Refuse(400, "the selectors have more than %d bytes", maxSelectorBytes)
	}
	for _, text := range splitTerms(labels) {
		t, ok := parseLabelTerm(strings.TrimSpace(text))
		if !ok {
			return s, Refuse(400, "labelSelector: %.100q is none of KEY, !KEY, KEY=VALUE, KEY!=VALUE, KEY in (A,B) and KEY notin (A,B)", text)
		}
		s.terms = append(s.terms, t)
	}
	for _, text := range splitTerms(fields) {
		t, ok := parseComparison(text)
		if _, known := fieldOf(&Object{Kind: kind}, t.key); !ok || !known {
			return s, Refuse(400, "fieldSelector: %.100q is not supported; compare metadata.name or, for pods, status.phase or spec.nodeName", text)
		}
		t.field = true
		s.terms = append(s.terms, t)
	}
	if len(s.terms) > maxTerms {
		return s, Refuse(400, "the selectors have more than %d terms", maxTerms)
	}
	return s, nil
}

// splitTerms splits text at the commas that are not in parentheses.
func splitTerms(text string) (terms []string) {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	start, inside := 0, false
	for i, c := range text {
		inside = c == '(' || inside && c != ')'
		if c == ',' && !inside {
			terms = append(terms, text[start:i])
			start = i + 1
		}
	}
	return append(terms, text[start:])
}

func parseComparison(text string) (term, bool) {
	key, value, ok := strings.Cut(text, "=")
	key, negated := strings.CutSuffix(key, "!")
	if !negated {
		value = strings.TrimPrefix(value, "=")
	}
	return term{key: strings.TrimSpace(key), values: []string{strings.TrimSpace(value)}, negated: negated}, ok
}

func parseLabelTerm(text string) (term, bool) {
	t, ok := parseComparison(text)
	if head, list, isSet := strings.Cut(text, "("); isSet {
		words := strings.Fields(head)
		list, closed := strings.CutSuffix(list, ")")
		if !closed || len(words) != 2 || words[1] != "in" && words[1] != "notin" {
			return t, false
		}
		t = term{key: words[0], negated: words[1] == "notin"}
		for value := range strings.SplitSeq(list, ",") {
			t.values = append(t.values, strings.TrimSpace(value))
		}
		slices.Sort(t.values)
	} else if !ok {
		key, negated := strings.CutPrefix(text, "!")
		t = term{key: strings.TrimSpace(key), negated: negated}
	}
	return t, isLabelKey(t.key) && !slices.ContainsFunc(t.values, func(value string) bool { return !isLabelValue(value) })
}

// fieldOf returns a field of o, and whether a selector may name it.
func fieldOf(o *Object, name string) (string, bool) {
	switch name {
	case "metadata.name":
		return o.Metadata.Name, true
	case "metadata.namespace":
		return o.Metadata.Namespace, true
	case "status.phase":
		return o.Status.Phase, o.Kind == Pod
	case "spec.nodeName":
		return o.Spec.NodeName, o.Kind == Pod
	}
	return "", false
}

// Matches reports whether s selects o.
func (s Selector) Matches(o *Object) bool {
	for _, t := range s.terms {
		value, holds := o.Metadata.Labels[t.key]
		if t.field {
			value, holds = fieldOf(o, t.key)
		}
		if holds && t.values != nil {
			_, holds = slices.BinarySearch(t.values, value)
		}
		if holds == t.negated {
			return false
		}
	}
	return true
}
