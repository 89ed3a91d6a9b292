// Package overview writes the page that a browser gets at the master's address: what
// `mezzo agents`, `mezzo top` and `mezzo ps` print, and how to go on.
//
// Names and messages come from tenants. html/template escapes them, the page has no
// scripts, and in case that fails, Policy forbids browsers to run or load anything.
package overview

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"strings"
)

// Page is the content of the page. All of its texts are for people; the caller bounds the rows.
type Page struct {
	Cluster string // its name; may be empty
	Address string // "host:port" by which commands reach this master
	Warning string // a warning for operators; may be empty
	Agents  Table[Agent]
	Tasks   Table[Task]
}

// Table has the first rows of a list. All is the length of the whole list.
type Table[Row any] struct {
	Rows []Row
	All  int
}

// More returns how many rows are not shown.
func (t Table[Row]) More() int { return t.All - len(t.Rows) }

// Agent is a row about an agent.
type Agent struct {
	Host, Address, State             string
	CPUs, CPUsAllocated, CPUsUsed    string
	Memory, MemAllocated, MemoryUsed string
	Age                              string
}

// Task is a row about a task.
type Task struct {
	ID, State, Age     string
	CPUs, CPUsUsed     string
	Memory, MemoryUsed string
	Agent, Framework   string
	Message            string
	Ended              bool
}

//go:embed page.html
var text string

var page = template.Must(template.New("page").Parse(text))

// Policy is the Content-Security-Policy of the page: it may have its own style, and
// nothing else.
var Policy = "default-src 'none'; style-src 'sha256-" + styleSum() + "'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

func styleSum() string {
	_, style, _ := strings.Cut(text, "<style>")
	style, _, _ = strings.Cut(style, "</style>")
	sum := sha256.Sum256([]byte(style))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// HTML returns the page.
func (p *Page) HTML() ([]byte, error) {
	var b bytes.Buffer
	err := page.Execute(&b, p)
	return b.Bytes(), err
}
