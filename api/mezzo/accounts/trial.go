package accounts

import "mezzo/api/mezzo/failure"

// TrialPath takes a Trial with a POST, and returns a TrialResult. It needs the permission manage_access, and changes nothing.
const TrialPath = "/trial"

// MaxTrialSecrets is how many secrets one Trial may compare. Each comparison takes a slow hash.
const MaxTrialSecrets = 20

// Trial asks the leader what some requests would do.
type Trial struct {
	Secrets []PasswordChange `json:"secrets,omitempty"` // each is compared with the secret that its account has now
	Changes []Change         `json:"changes,omitempty"` // are made in this order, on a copy of the accounts, teams and rules
}

// Change is one request in a Trial. Exactly one field is set.
type Change struct {
	User *UserChange `json:"user,omitempty"` // its Secret is ignored
	Team *TeamChange `json:"team,omitempty"`
	Rule *RuleChange `json:"rule,omitempty"`
}

// TrialResult has one item for each item of a Trial, in the same order.
type TrialResult struct {
	Same     []bool    `json:"same"` // the account has this secret
	Outcomes []Outcome `json:"outcomes"`
}

// Outcome says what would become of a Change.
type Outcome struct {
	Error  string         `json:"error,omitempty"`  // why the leader would refuse it
	Reason failure.Reason `json:"reason,omitempty"` // the kind of that error
	// Reserved says what a new team or account would get from a removed one with its name. The change then needs Reuse, and the
	// rest of the trial assumes that.
	Reserved string `json:"reserved,omitempty"`
}
