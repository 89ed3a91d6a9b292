package sites

import "time"

// MaxLogEntries is the most entries that one agent keeps for one site.
const MaxLogEntries = 6000

// LogQuery selects entries of a site's log on one agent. In a URL, its fields are parameters with their JSON names.
type LogQuery struct {
	Name   string    `json:"name"`             // the site's host name
	Errors bool      `json:"errors,omitempty"` // only the errors of the proxy
	Since  time.Time `json:"since,omitzero"`   // only the entries from this time on
	Last   int       `json:"last,omitempty"`   // only this many of the newest entries; 0 means all
	After  string    `json:"after,omitempty"`  // only the entries that are newer than the Log whose Next this is
}

// Log is a part of a site's log on one agent.
type Log struct {
	Entries []LogEntry `json:"entries"` // the oldest first
	// Dropped counts the entries that the query would select, but that newer ones have replaced. It ignores LogQuery.Last, and may
	// include entries from before LogQuery.Since.
	Dropped uint64 `json:"dropped,omitempty"`
	// Began is when this log began. The proxy keeps it in memory, so a restart of the proxy begins a new log.
	Began time.Time `json:"began,omitzero"`
	Next  string    `json:"next,omitempty"` // for LogQuery.After
}

// LogEntry describes a request, or a connection that the proxy has evicted. Its texts are printable ASCII, and long ones are cut.
type LogEntry struct {
	Time    time.Time `json:"time"`              // when the request ended
	Visitor string    `json:"visitor,omitempty"` // its IP address; empty while the request log is off
	Method  string    `json:"method,omitempty"`  // empty for an eviction
	// Path is percent-encoded, and ends before any "?", ";" or "#". It is empty while the request log is off.
	Path            string  `json:"path,omitempty"`
	Status          int     `json:"status,omitempty"` // 499 if the connection ended before the response
	DurationSeconds float64 `json:"duration_seconds,omitempty"`
	// Replica is the ID of the task that the proxy tried last, and Backend its "ip:port". Both are empty if it tried none.
	Replica string `json:"replica,omitempty"`
	Backend string `json:"backend,omitempty"`
	Error   string `json:"error,omitempty"` // why the proxy has answered itself, or has broken off the response
}
