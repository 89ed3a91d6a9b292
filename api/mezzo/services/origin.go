package services

// Origin is a directory from which a project was submitted. With it, a client can tell a colleague's checkout from another
// application whose directory has the same name. The masters only store it, and it grants nothing.
type Origin struct {
	Host string `json:"host"` // the name of the client's machine
	Dir  string `json:"dir"`  // the absolute path of the directory with the Compose file
	// Instance is set if the user has named the project apart from the file, as for a second copy of the application.
	Instance bool `json:"instance,omitempty"`

	// The other fields are empty unless Dir is in a Git checkout.

	Path       string `json:"path,omitempty"`        // of Dir in the checkout; "." for its top
	Remote     string `json:"remote,omitempty"`      // such as "example.org/acme/shop", without credentials; empty if there is none
	RootCommit string `json:"root_commit,omitempty"` // the first commit; empty in a shallow clone
}

// MaxOrigins is how many origins the masters keep for one project: the first one, and the latest others.
const MaxOrigins = 8
