package main

import (
	"fmt"
	"log/slog"
	"net"
	"os"

	"mezzo/access/guard"
	"mezzo/access/socket"
	"mezzo/internal/flags"
)

// guardFlags adds the flags that control access to the HTTP API of a master or an agent.
func guardFlags(s *flags.Set, c *guard.Config) {
	s.Bool(&c.Login.Read, "authenticate_http_readonly", "Require callers to log in before they read anything.")
	s.Bool(&c.Login.Write, "authenticate_http_readwrite", "Require callers to log in before they change anything.")
	s.Path(&c.Rules, "acls", "Rules (ACLs) that decide what each caller may do, in Mesos's JSON format: the path of a file, which is read "+
		"again when it changes, or the JSON itself. Without rules, callers may do what their access level allows. "+
		"In a secured cluster, `mezzo acl` adds rules without a file.")
	s.Strings(&c.Hosts, "allowed_hosts",
		"Names by which browsers may reach this server besides its host name, its address and localhost, separated by commas.")
	s.Bool(&c.JSONP, "allow_jsonp", "Support the parameter jsonp. Any web site that a user visits can then read what the API shows.")
}

// openAudit opens the audit log, which records changes and rejected requests as JSON lines. It
// returns nil if path is empty; the master then writes these records to its regular log.
func openAudit(path string) (*slog.Logger, error) {
	if path == "" {
		return nil, nil
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open audit_log: %w", err)
	}
	return slog.New(slog.NewJSONHandler(f, nil)), nil
}

// adminListener returns the function with which a master or an agent opens its admin socket. This
// Unix socket requires no login. It admits root and the user that runs the daemon. extraUID is one
// more user to admit, or -1 for none.
func adminListener(extraUID int) func(net.Addr) (net.Listener, error) {
	return func(a net.Addr) (net.Listener, error) { return socket.Listen(a, extraUID) }
}
