// Package overview renders the master's HTML status page. The page summarizes the output of `mezzo
// agents`, `mezzo top` and `mezzo ps`, and suggests commands to try.
//
// Names and messages come from tenants and are untrusted, so html/template escapes them. As a second
// line of defense, the page uses no scripts and Policy forbids browsers to run or load anything.
package overview

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"strings"
)

// Page is the data for the template page.html. Its strings are already formatted for display. The
// template renders every row, so New limits the number of rows.
type Page struct {
	Cluster string   // the cluster's name; may be empty
	Address string   // "host:port" by which commands reach this master
	Warning string   // a warning for operators; if set, the suggested `mezzo agent` command includes --insecure
	Login   bool     // the reader has logged in, so their commands have to log in too
	Masters []string // "host:port" of all masters, the leader first
	Agents  Table[Agent]
	Tasks   Table[Task]
}

// Table holds the first rows of a list. The field All is the length of the whole list.
type Table[Row any] struct {
	Rows []Row
	All  int
}

// More returns how many rows are not shown.
func (t Table[Row]) More() int { return t.All - len(t.Rows) }

// Agent is a row of the agent table.
type Agent struct {
	Host, Address, State             string
	CPUs, CPUsAllocated, CPUsUsed    string
	Memory, MemAllocated, MemoryUsed string
	Age                              string
}

// Task is a row of the task table.
type Task struct {
	// The cells, in the order of the columns.
	ID, State, Age     string
	CPUs, CPUsUsed     string
	Memory, MemoryUsed string
	Agent, Framework   string
	Message            string
	Details, Output    string // URLs of the task's JSON and of its stdout; Output is empty if it is not known
	Ended              bool
}

//go:embed page.html
var pageSource string

var pageTemplate = template.Must(template.New("page").Parse(pageSource))

// Policy is the page's Content-Security-Policy. It allows the inline style sheet and nothing else.
var Policy = "default-src 'none'; style-src 'sha256-" + styleHash() + "'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// styleHash returns the hash by which Policy identifies the page's <style> element.
func styleHash() string {
	_, style, _ := strings.Cut(pageSource, "<style>")
	style, _, _ = strings.Cut(style, "</style>")
	sum := sha256.Sum256([]byte(style))
	return base64.StdEncoding.EncodeToString(sum[:])
}

// HTML renders the page.
func (p *Page) HTML() ([]byte, error) {
	var b bytes.Buffer
	err := pageTemplate.Execute(&b, p)
	return b.Bytes(), err
}
