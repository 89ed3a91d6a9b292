// Package lint enforces this repository's own rules as tests: allowed imports, what a pure package
// may use, the width of lines, and required documentation. General Go rules are left to
// golangci-lint (.golangci.yml).
//
// Each rule is defined as data in one of the test files. A failure reports the location, the rule
// and its reason. If a rule makes the code worse, change the rule in the same commit and explain
// why.
package lint
