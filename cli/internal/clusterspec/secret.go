package clusterspec

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"

	"mezzo/api/lazy"
	"mezzo/api/mezzo/failure"
)

// Secret is a reference to a secret. In the Cluster of the masters, an empty one stands for a secret that they have.
type Secret struct {
	Line      int
	Env, File string // a file sets exactly one

	// The caller of NewPlan sets these.
	Value string // empty if the secret is not at hand
	Same  bool   // the masters have confirmed that they have this value
}

// IsAtHand reports whether s is a reference whose value is known. s may be nil.
func (s *Secret) IsAtHand() bool { return s != nil && s.Value != "" }

// differs reports whether the cluster is known to lack the value of s.
func (s *Secret) differs() bool { return s.IsAtHand() && !s.Same }

// Absence says why s is not at hand.
func (s *Secret) Absence() string {
	if s.Env != "" {
		return "the variable " + s.Env + " is not set, or is empty"
	}
	return "the file " + s.File + " does not exist"
}

var variableName = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_]*$`)

// secretInto returns the function that reads a key into a reference. Its problems never quote a value, which may be the secret.
func (p *parser) secretInto(into **Secret) func(*yaml.Node) {
	return func(n *yaml.Node) {
		s := &Secret{Line: n.Line}
		*into = s
		if v := p.value(n); v != nil && v.Kind == yaml.MappingNode {
			p.fields(v, fields{"env": p.textInto(&s.Env), "file": p.textInto(&s.File)})
		}
		switch {
		case (s.Env == "") == (s.File == ""):
			p.fail(n.Line, "a secret must not be in this file: write either {env: VARIABLE} or {file: PATH}")
		case s.Env != "" && !variableName().MatchString(s.Env):
			p.fail(n.Line, "env takes the name of a variable, without a $")
		default:
			p.c.Secrets = append(p.c.Secrets, s)
		}
	}
}

// require reports whether a secret that a change needs is at hand, and records a problem if it is not. what names the secret.
func (p *planner) require(s *Secret, what string) bool {
	if !s.IsAtHand() {
		p.refuse(s.Line, failure.Invalid, "%s is needed, but %s", what, s.Absence())
	}
	return s.IsAtHand()
}

// noteIfAbsent records that a secret can't be compared, unless it is at hand. The cluster keeps the value that it has.
func (p *planner) noteIfAbsent(s *Secret) {
	if !s.IsAtHand() {
		p.absent = append(p.absent, s.Env+s.File)
	}
}

// reference returns the reference to a variable whose name consists of some words. No two references get the same variable.
func (w *writer) reference(words ...string) *yaml.Node {
	stem := strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToUpper(strings.Join(words, "_")))
	name := stem
	for i := 2; w.variables[name]; i++ {
		name = fmt.Sprint(stem, "_", i)
	}
	w.variables[name] = true
	return inline(put(mapping(), "env", text(name)))
}
