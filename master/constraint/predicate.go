package constraint

import (
	"fmt"
	"regexp"
	"regexp/syntax"

	"mezzo/allocator"
	"mezzo/api/errs"
	"mezzo/api/mesos/v1/scheduler"
)

// Size limits for regular expressions. Mesos allows 100 RE2 instructions, but the instruction counts
// of RE2 and Go are not comparable.
const (
	maxPatternBytes      = 4096   // bytes of one expression
	maxInstructions      = 2000   // instructions of one expression
	maxTotalInstructions = 20_000 // instructions of all expressions of a framework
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

// newPredicate validates and compiles one attribute constraint. It charges the size of a regular
// expression to the framework's budget b.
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

// compileRegex compiles a pattern, anchored at both ends, and charges its size to b.
func compileRegex(pattern string, b *budget) (*regexp.Regexp, error) {
	if len(pattern) > maxPatternBytes {
		return nil, fmt.Errorf("regular expression has %d bytes, more than %d: %w", len(pattern), maxPatternBytes, errs.Invalid)
	}
	// Parse the bare pattern first. An unbalanced pattern such as a)|(b would become valid when it
	// is wrapped in a group below, and would escape the anchors.
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	size := len(program.Inst)
	if size > maxInstructions {
		return nil, fmt.Errorf("regular expression %.100q is too large: %d instructions, at most %d: %w",
			pattern, size, maxInstructions, errs.Invalid)
	}
	b.instructions -= size
	if b.instructions < 0 {
		return nil, fmt.Errorf("regular expressions are too large: more than %d instructions in total: %w", maxTotalInstructions, errs.Invalid)
	}
	r, err := regexp.Compile(`\A(?:` + pattern + `)\z`)
	if err != nil {
		return nil, fmt.Errorf("regular expression %q: %w: %w", pattern, err, errs.Invalid)
	}
	return r, nil
}

// key returns a string that is the same for equal predicates.
func (p *predicate) key() string {
	return fmt.Sprintf("%v %s %q", p.subject, p.kind, p.value)
}

// isTrue evaluates p for an agent. If the attribute is missing, only the three negated kinds are
// true. If it exists but is not text, such as a number, the scheduler API defines all four text
// comparisons as true, negated or not.
func (p *predicate) isTrue(agent *allocator.Agent) bool {
	text, isText, found := p.subject.lookup(agent)
	switch p.kind {
	case exists:
		return found
	case notExists:
		return !found
	case equal:
		return found && (!isText || text == p.value)
	case notEqual:
		return !found || !isText || text != p.value
	case match:
		return found && (!isText || p.regex.MatchString(text))
	default: // notMatch
		return !found || !isText || !p.regex.MatchString(text)
	}
}

// rejection explains why p is false for an agent. It avoids quoting the agent's host name, because
// the EXPLAIN call, which shows why a framework gets no offers, groups agents whose explanations are
// identical.
func (p *predicate) rejection(agent *allocator.Agent) string {
	text, _, found := p.subject.lookup(agent)
	isHostname := p.subject.pseudo == scheduler.AttributeConstraint_Selector_HOSTNAME
	switch {
	case p.kind == notExists:
		return fmt.Sprintf("%v exists", p.subject)
	case !found:
		return fmt.Sprintf("%v does not exist", p.subject)
	case p.kind == notEqual:
		return fmt.Sprintf("%v is %q", p.subject, p.value)
	case isHostname && p.kind == equal:
		return fmt.Sprintf("hostname is not %q", p.value)
	case isHostname && p.kind == match:
		return fmt.Sprintf("hostname does not match %q", p.value)
	case isHostname: // notMatch
		return fmt.Sprintf("hostname matches %q", p.value)
	case p.kind == equal:
		return fmt.Sprintf("%v is %q, not %q", p.subject, text, p.value)
	case p.kind == match:
		return fmt.Sprintf("%v is %q, which %q does not match", p.subject, text, p.value)
	default: // notMatch
		return fmt.Sprintf("%v is %q, which %q matches", p.subject, text, p.value)
	}
}
