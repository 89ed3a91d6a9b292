// Package accounts defines the JSON with which clients manage a cluster's logins, teams and rules. All paths
// are the master's, and followers redirect them to the leader.
//
//	GET  /whoami                      → Identity
//	GET  /users                       → Users
//	POST /users      UserChange       → Secret
//	POST /password   PasswordChange   → Secret
//	GET  /teams                       → Teams
//	POST /teams      TeamChange       → Team
//	GET  /acls                        → Rules
//	POST /acls       RuleChange       → RuleAnswer
//	POST /acls/test  Question         → Answer
//	POST /trial      Trial            → TrialResult
//
// Callers need the permission manage_access, except to see their own Identity and teams, to ask a Question
// about themselves, and to change their own password. A change is durable when it is answered. Errors are
// a refusal.Refusal with the status 400 (invalid), 403, 404 (no such login or rule), 409 (the login exists)
// or 503 (try again; the change may have been made).
package accounts

// Identity describes a caller as the master sees it.
type Identity struct {
	Principal string `json:"principal,omitempty"`  // empty for a caller without an account or token
	LocalUser string `json:"local_user,omitempty"` // the account of a trusted user of the master's machine
	Access    string `json:"access,omitempty"`     // the access level
	Manages   bool   `json:"manages_access"`       // the caller may manage accounts and rules
	UnixUser  string `json:"unix_user,omitempty"`  // as in User

	Teams  []string `json:"teams,omitempty"`   // those that the caller is a member of, sorted
	Team   string   `json:"team,omitempty"`    // the team that the request names, or else the caller's default team
	NoTeam string   `json:"no_team,omitempty"` // why Team is empty, with the fix; empty for a framework's account that names none
	// NoTeamReason is the stable reason for NoTeam, such as "not_found".
	NoTeamReason string `json:"no_team_reason,omitempty"`
}

// Users lists the accounts, and the users of single sign-on that are locked out, are in a team or have a Unix user, sorted by name.
type Users struct {
	Users []User `json:"users"`
}

// User describes an account, without its secret.
type User struct {
	Name        string `json:"name"`
	Access      string `json:"access,omitempty"`
	Password    bool   `json:"password"`         // it can log in with a secret
	Certificate bool   `json:"certificate"`      // it can log in with a certificate of the site's certificate authority
	Locked      bool   `json:"locked"`           // it can't log in at all
	Source      string `json:"source,omitempty"` // "command" or "file"; empty if there is no account

	// Unconfirmed is true if a restore of the masters has locked it, and no admin has decided on it yet.
	Unconfirmed bool `json:"unconfirmed,omitempty"`

	Teams []string `json:"teams,omitempty"` // those that it is a member of, sorted
	// Groups are the groups of the identity provider that give it teams, as of its last sign-on. Teams includes those teams.
	Groups []string `json:"groups,omitempty"`
	// UnixUser is the only identity of the account's tasks on the agents' files and on shared storage. It is empty if there is none.
	UnixUser string `json:"unix_user,omitempty"`
}

// The values of UserChange.Do, TeamChange.Do and RuleChange.Do.
const (
	Add        = "add"
	Set        = "set" // changes the access level, the Unix user, or both
	Lock       = "lock"
	Unlock     = "unlock"
	Remove     = "remove"
	Join       = "join"
	Leave      = "leave"
	Allow      = "allow"
	Deny       = "deny"
	RemoveFile = "remove_file" // removes all rules that came from --acls

	SetCertificate = "set_certificate" // decides whether an account can log in with a certificate
)

// UserChange changes one account.
type UserChange struct {
	Do     string `json:"do"` // Add, Set, SetCertificate, Lock, Unlock or Remove
	Name   string `json:"name"`
	Access string `json:"access,omitempty"` // for Add, where the default is "member", and Set
	// Secret, for Add, has at most 1024 bytes. If it is empty and Certificate is false, the master generates one.
	Secret      string `json:"secret,omitempty"`
	Certificate bool   `json:"certificate,omitempty"`
	// NoSecret, for Add, keeps the master from generating a secret. A PasswordChange can give the account one later.
	NoSecret bool `json:"no_secret,omitempty"`
	// Teams, for Add, are the teams that the account joins. If it is null, a framework's account joins none, and any other
	// joins the cluster's only team. A cluster with several teams then refuses the change.
	Teams []string `json:"teams"`
	// Reuse, for Add, accepts the name of a removed account or team. The new account gets what that one has left behind.
	Reuse bool `json:"reuse,omitempty"`
	// UnixUser, for Add and Set, is a name in the agents' /etc/passwd, a UID, or UID:GID. An empty string removes the Unix user.
	UnixUser *string `json:"unix_user,omitempty"`
}

// Teams lists the teams whose services the caller may see, sorted by name.
type Teams struct {
	Teams []Team `json:"teams"`
	// Open is true if the cluster stores no teams, as one without certificates. Every valid name is then a team.
	Open bool `json:"open,omitempty"`
}

// Team describes a team.
type Team struct {
	Name    string   `json:"name"`
	Members []string `json:"members"` // sorted, with groups as "group:NAME"; null unless the caller is a member, or may manage accounts
}

// TeamChange adds or removes a team, or changes its members.
type TeamChange struct {
	Do      string   `json:"do"` // Add, Remove, Join or Leave
	Name    string   `json:"name"`
	Members []string `json:"members,omitempty"` // the accounts, and the groups as "group:NAME", that join or leave; Add takes them too
	// Reuse, for Add, accepts the name of a removed team or account. The new team gets what that one has left behind.
	Reuse bool `json:"reuse,omitempty"`
}

// PasswordChange replaces the secret of an account.
type PasswordChange struct {
	Name      string `json:"name"`
	Secret    string `json:"secret,omitempty"`     // empty: the master generates one
	OldSecret string `json:"old_secret,omitempty"` // needed by callers without manage_access
}

// Secret is the answer to a change. It has a secret only if the master has generated one, which it never shows again.
type Secret struct {
	Secret string `json:"secret,omitempty"`

	Teams []string `json:"teams,omitempty"` // those that an added account has joined
	// Unchanged is true if a PasswordChange has named the secret that the account already had. Its tokens stay valid.
	Unchanged bool `json:"unchanged,omitempty"`
}

// Rules lists the rules by action, and then in the order in which they are consulted.
type Rules struct {
	Rules []Rule `json:"rules"`
	// Permissive is whether a caller without an access level is allowed when no rule matches.
	Permissive bool `json:"permissive"`
}

// Rule is one rule. A list that is null stands for all principals or all objects.
type Rule struct {
	Action     string   `json:"action"`
	Allow      bool     `json:"allow"`
	Principals []string `json:"principals"`
	Objects    []string `json:"objects"`
	FileRule   int      `json:"file_rule,omitempty"` // its number in --acls, from 1 for each action; 0 if a command added it
}

// RuleChange adds or removes one rule for each object, or one for all objects if none is named.
type RuleChange struct {
	Do        string   `json:"do"`                  // Allow, Deny, Remove or RemoveFile
	Principal string   `json:"principal,omitempty"` // "*" stands for everyone
	Action    string   `json:"action,omitempty"`
	Objects   []string `json:"objects,omitempty"`
}

// RuleAnswer is the answer to a RuleChange that was made.
type RuleAnswer struct {
	Warnings []string `json:"warnings,omitempty"` // sentences that say why a new rule may not do what it seems to
}

// Question asks whether a principal may do something.
type Question struct {
	Principal string `json:"principal"`
	Action    string `json:"action"`
	Object    string `json:"object,omitempty"` // empty: all objects
	Owner     string `json:"owner,omitempty"`  // the principal that created the object
	Access    string `json:"access,omitempty"` // the level to assume; empty: that of the principal's account
}

// Answer answers a Question.
type Answer struct {
	Allowed bool   `json:"allowed"`
	Reason  string `json:"reason"` // a sentence that names the rule or level that decides
}
