package accounts

// Token is the answer to a login. Send it as the header "Authorization: Bearer TOKEN".
type Token struct {
	Principal string `json:"principal"` // the name of the account
	Access    string `json:"access"`    // its access level; may be empty
	Token     string `json:"token"`
	Expires   int64  `json:"expires"`   // in Unix seconds
	Authority string `json:"authority"` // the cluster's CA certificates, in PEM
	// Machine is set in a token for one agent. Send the token only to a server whose certificate has this common name.
	Machine string `json:"machine,omitempty"`
}
