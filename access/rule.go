package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"mezzo/internal/errs"
	"mezzo/internal/spell"
)

// Rules are the lists of an ACL file. The zero Rules have no rule and are not permissive.
type Rules struct {
	// Permissive decides about callers without a level when no rule matches.
	Permissive bool
	lists      map[Action][]rule
}

// rule allows or forbids an action to some principals on some objects.
type rule struct {
	principals, objects entity
}

// entity is a set of names in a rule.
type entity struct {
	is     which
	values []string // the names, unless it stands for ANY or NONE
}

type which string

const (
	some   which = "SOME"
	anyOne which = "ANY"
	noOne  which = "NONE"
)

// MaxRulesBytes bounds an ACL file.
const MaxRulesBytes = 4 << 20

// ParseRules reads Mesos's ACL JSON.
//
// Errors: errs.Invalid; the text says where the mistake is and what was expected.
func ParseRules(text []byte) (*Rules, error) {
	if len(text) > MaxRulesBytes {
		return nil, fmt.Errorf("the rules have %d bytes, more than %d: %w", len(text), MaxRulesBytes, errs.Invalid)
	}
	var lists map[string]json.RawMessage
	if err := unmarshal(text, &lists); err != nil {
		return nil, fmt.Errorf("the rules are not a JSON object: %w: %w", err, errs.Invalid)
	}
	r := &Rules{Permissive: true, lists: map[Action][]rule{}}
	for _, name := range slices.Sorted(maps.Keys(lists)) {
		if name == "permissive" {
			if err := unmarshal(lists[name], &r.Permissive); err != nil {
				return nil, fmt.Errorf("permissive is neither true nor false: %w", errs.Invalid)
			}
			continue
		}
		k, ok := kinds[Action(name)]
		if !ok {
			return nil, fmt.Errorf("%q is not an action%s: %w", name, suggestion(name), errs.Invalid)
		}
		list, err := parseList(lists[name], k)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		r.lists[Action(name)] = list
	}
	return r, nil
}

// suggestion names the action that was probably meant.
func suggestion(name string) string {
	var names []string
	for a := range kinds {
		names = append(names, string(a))
	}
	slices.Sort(names)
	if near := spell.Closest(name, names); near != "" {
		return fmt.Sprintf(", did you mean %q", near)
	}
	return ""
}

func parseList(text json.RawMessage, k kind) ([]rule, error) {
	var list []map[string]json.RawMessage
	if err := unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("expecting a list of rules: %w", errs.Invalid)
	}
	rules := make([]rule, len(list))
	for i, fields := range list {
		for name := range fields {
			if name != "principals" && name != k.field {
				return nil, fmt.Errorf("rule %d has %q, expecting principals and %s: %w", i+1, name, k.field, errs.Invalid)
			}
		}
		var err error
		if rules[i].principals, err = parseEntity(fields["principals"]); err == nil {
			rules[i].objects, err = parseEntity(fields[k.field])
		}
		if err != nil {
			return nil, fmt.Errorf("rule %d, expecting principals and %s: %w", i+1, k.field, err)
		}
	}
	return rules, nil
}

func parseEntity(text json.RawMessage) (entity, error) {
	var e struct {
		Type   *which   `json:"type"`
		Values []string `json:"values"`
	}
	if text == nil {
		return entity{}, fmt.Errorf("one of them is missing: %w", errs.Invalid)
	}
	if err := unmarshal(text, &e); err != nil {
		return entity{}, fmt.Errorf(`each is {"values": ["a", "b"]}, {"type": "ANY"} or {"type": "NONE"}: %w`, errs.Invalid)
	}
	is := some
	if e.Type != nil {
		is = *e.Type
	}
	if is != some && is != anyOne && is != noOne {
		return entity{}, fmt.Errorf("type %q is not SOME, ANY or NONE: %w", is, errs.Invalid)
	}
	return entity{is, e.Values}, nil
}

// unmarshal reads exactly one JSON value without unknown fields.
func unmarshal(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("something follows the value")
	}
	return nil
}

// has reports whether value is one of e's values. For roles, the value "eng/%" of a rule
// stands for all roles below eng, without eng itself.
func (e entity) has(value string, roles bool) bool {
	for _, v := range e.values {
		if v == value {
			return true
		}
		if below, ok := strings.CutSuffix(v, "%"); ok && roles && strings.HasSuffix(below, "/") && strings.HasPrefix(value, below) {
			return true
		}
	}
	return false
}

// matches reports whether a rule with e applies to value. Both ANY and NONE match every value: ANY then allows,
// and NONE forbids. An empty value stands for all values, so a list of names never matches it.
//
// Source: mesos src/authorizer/local/authorizer.cpp, its matrix of matches.
func (e entity) matches(value string, roles bool) bool {
	return e.is != some || value != "" && e.has(value, roles)
}

// allows reports whether a rule with e that matches value also allows it.
func (e entity) allows(value string, roles bool) bool {
	return e.is == anyOne || e.is == some && value != "" && e.has(value, roles)
}

// decide returns the number of the first matching rule, counted from 1, and whether that rule allows the action.
// If no rule matches, it returns 0 and r.Permissive.
func (r *Rules) decide(principal string, a Action, object string) (number int, allowed bool) {
	roles := kinds[a].roles
	for i, rule := range r.lists[a] {
		if rule.principals.matches(principal, false) && rule.objects.matches(object, roles) {
			return i + 1, rule.principals.allows(principal, false) && rule.objects.allows(object, roles)
		}
	}
	return 0, r.Permissive
}
