// Package frameworkstate defines the API with which a framework keeps its state in the masters' replicated log. Each account has
// one value, which only that account can read and replace.
package frameworkstate

import "encoding/json"

// Path is where the leader answers GET with the caller's State. PUT stores a State, and answers with its new version.
const Path = "/framework-state"

// State is the value that one account has stored.
type State struct {
	// Version is 0 if the account has never stored a value, and grows with each change. A PUT names the version that it replaces,
	// and gets the status 409 if that is no longer the newest.
	Version uint64 `json:"version"`
	// Value is any JSON of up to 1 MiB. It is null if the account has never stored a value.
	Value json.RawMessage `json:"value"`
}
