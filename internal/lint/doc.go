// Package lint has this repository's own rules, as tests: which package may import which,
// what a pure package may use, how large a file or a type gets, what must be documented.
// General rules are golangci-lint's (.golangci.yml).
//
// Each rule is data in one of the test files. A failure names the line, the rule and its
// reason. If a rule makes the code worse, change the rule in the same commit, and say
// why.
package lint
