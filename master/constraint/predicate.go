package constraint

import (
	"fmt"
	"regexp"
	"regexp/syntax"

	"mezzo/allocator"
	"mezzo/api/mesos/v1/scheduler"
	"mezzo/internal/errs"
)

// Limits of regular expressions. Mesos allows 100 instructions of RE2, which Go's are not comparable to.
const (
	maxPattern  = 4096   // bytes of one expression
	maxProgram  = 2000   // instructions of one expression
	maxPrograms = 20_000 // instructions of all expressions of a framework
)

// kind is the condition of a predicate.
type kind string

const (
	exists    kind = "exists"
	notExists kind = "not exists"
	equal     kind = "is"
	notEqual  kind = "is not"
	match     kind = "matches"
	notMatch  kind = "does not match"
)

// predicate is a condition on one property of agents.
type predicate struct {
	subject subject
	kind    kind
	value   string         // a text or a regular expression; empty for exists and notExists
	regex   *regexp.Regexp // for match and notMatch
}

func newPredicate(c *scheduler.AttributeConstraint, b *budget) (predicate, error) {
	var p predicate
	var err error
	if p.subject, err = newSubject(c.GetSelector()); err != nil {
		return p, err
	}
	switch t := c.GetPredicate().GetPredicate().(type) {
	case *scheduler.AttributeConstraint_Predicate_Exists_:
		p.kind = exists
	case *scheduler.AttributeConstraint_Predicate_NotExists_:
		p.kind = notExists
	case *scheduler.AttributeConstraint_Predicate_TextEquals_:
		p.kind, p.value = equal, t.TextEquals.GetValue()
	case *scheduler.AttributeConstraint_Predicate_TextNotEquals_:
		p.kind, p.value = notEqual, t.TextNotEquals.GetValue()
	case *scheduler.AttributeConstraint_Predicate_TextMatches_:
		p.kind, p.value = match, t.TextMatches.GetRegex()
	case *scheduler.AttributeConstraint_Predicate_TextNotMatches_:
		p.kind, p.value = notMatch, t.TextNotMatches.GetRegex()
	default:
		return p, fmt.Errorf("%v: predicate is missing or unknown: %w", p.subject, errs.Invalid)
	}
	if p.kind == match || p.kind == notMatch {
		if p.regex, err = compileRegex(p.value, b); err != nil {
			return p, fmt.Errorf("%v: %w", p.subject, err)
		}
	}
	return p, nil
}

// compileRegex compiles a pattern so that it matches whole texts.
func compileRegex(pattern string, b *budget) (*regexp.Regexp, error) {
	if len(pattern) > maxPattern {
		return nil, fmt.Errorf("regular expression has %d bytes, more than %d: %w", len(pattern), maxPattern, errs.Invalid)
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl) // alone, because a pattern like a)|(b would fit into the group below
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	size := len(program.Inst)
	if size > maxProgram {
		return nil, fmt.Errorf("regular expression %.100q is too large: %d instructions, at most %d: %w", pattern, size, maxProgram, errs.Invalid)
	}
	if b.instructions -= size; b.instructions < 0 {
		return nil, fmt.Errorf("regular expressions are too large: more than %d instructions in all: %w", maxPrograms, errs.Invalid)
	}
	r, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	return r, nil
}

// key returns a text that is equal for equal predicates.
func (p *predicate) key() string {
	return fmt.Sprintf("%v %s %q", p.subject, p.kind, p.value)
}

// isTrue reports whether p is true for an agent.
func (p *predicate) isTrue(g *allocator.Agent) bool {
	text, isText, there := p.subject.of(g)
	switch p.kind {
	case exists:
		return there
	case notExists:
		return !there
	case equal:
		return there && (!isText || text == p.value)
	case notEqual:
		return !there || !isText || text != p.value
	case match:
		return there && (!isText || p.regex.MatchString(text))
	default:
		return !there || !isText || !p.regex.MatchString(text)
	}
}

// rejection returns why p is false for an agent. It has no host names: EXPLAIN groups the agents that are
// rejected for the same reason.
func (p *predicate) rejection(g *allocator.Agent) string {
	text, _, there := p.subject.of(g)
	is := fmt.Sprintf("%v is %q", p.subject, text)
	if p.subject.pseudo == scheduler.AttributeConstraint_Selector_HOSTNAME {
		is = "hostname is another"
	}
	switch {
	case p.kind == notExists:
		return fmt.Sprintf("%v exists", p.subject)
	case !there:
		return fmt.Sprintf("%v does not exist", p.subject)
	case p.kind == equal:
		return fmt.Sprintf("%s, not %q", is, p.value)
	case p.kind == match:
		return fmt.Sprintf("%s, which %q does not match", is, p.value)
	case p.kind == notEqual:
		return fmt.Sprintf("%v is %q", p.subject, p.value)
	default:
		if p.subject.pseudo == scheduler.AttributeConstraint_Selector_HOSTNAME {
			is = "hostname is one"
		}
		return fmt.Sprintf("%s, which %q matches", is, p.value)
	}
}
