package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"mezzo/access"
	"mezzo/api/errs"
	"mezzo/cli"
)

// aclCommand returns `mezzo acl`, which evaluates the --acls and --credentials files offline, so
// that an operator can check them without a running master.
func aclCommand(p process) *cobra.Command {
	c := &cobra.Command{
		Use: "acl", Short: "Test access rules offline",
		Long: "Evaluate the --acls and --credentials files of masters and agents. These commands read the\nfiles directly and need no cluster.",
	}
	c.AddCommand(aclTest(p), aclActions(p))
	return c
}

// aclTest returns `mezzo acl test`.
func aclTest(p process) *cobra.Command {
	var rules, credentials, owner string
	c := &cobra.Command{
		Use:   "test PRINCIPAL ACTION [OBJECT]",
		Short: "Show whether a principal may do something, and why",
		Long: "Shows whether a principal may do something, and which rule or access level decides. The exit code is 1\n" +
			"if it may not. OBJECT is what `mezzo acl actions` names for the action; without it, the check\ncovers all objects.",
		Example: "  mezzo acl test --acls=acls.json --credentials=credentials.json spark register_frameworks analytics\n" +
			"  mezzo acl test --credentials=credentials.json web teardown_frameworks ads --owner=ads",
		Args: cobra.RangeArgs(2, 3),
		RunE: func(_ *cobra.Command, args []string) error {
			caller, policy, err := loadPolicy(rules, credentials, args[0])
			if err != nil {
				return err
			}
			need := access.Need{Action: access.Action(args[1]), Object: access.Object{Owner: owner}}
			if len(args) > 2 {
				need.Object.Value = args[2]
			}
			if !slices.Contains(access.Actions(), need.Action) {
				return fmt.Errorf("%q is not an action: `mezzo acl actions` lists them: %w", args[1], errs.Invalid)
			}
			d := policy.Decide(caller, need)
			fmt.Fprintln(p.stdout, d)
			if !d.Allowed {
				return &cli.ExitError{Code: 1}
			}
			return nil
		},
	}
	c.Flags().StringVar(&rules, "acls", "", "`file` with the rules")
	c.Flags().StringVar(&credentials, "credentials", "", "`file` with the logins, for their access levels")
	c.Flags().StringVar(&owner, "owner", "", "`principal` that created the object")
	return c
}

// loadPolicy reads the rules and credentials files; either path may be empty. It returns the
// principal as a Caller with its access level, and the policy that the rules define.
func loadPolicy(rulesPath, credentialsPath, principal string) (access.Caller, *access.Policy, error) {
	caller := access.Caller{Principal: principal}
	var rules *access.Rules
	if rulesPath != "" {
		text, err := os.ReadFile(rulesPath)
		if err != nil {
			return caller, nil, fmt.Errorf("--acls: %w", err)
		}
		if rules, err = access.ParseRules(text); err != nil {
			return caller, nil, fmt.Errorf("--acls: %w", err)
		}
	}
	if credentialsPath != "" {
		text, err := os.ReadFile(credentialsPath)
		if err != nil {
			return caller, nil, fmt.Errorf("--credentials: %w", err)
		}
		logins, err := access.ParseCredentials(text, "" /* defaultLevel */)
		if err != nil {
			return caller, nil, fmt.Errorf("--credentials: %w", err)
		}
		level, known := logins.Level(principal)
		if !known {
			return caller, nil, fmt.Errorf("--credentials has no principal %q: %w", principal, errs.NotFound)
		}
		caller.Level = level
	}
	return caller, access.NewPolicy(rules), nil
}

// aclActions returns `mezzo acl actions`.
func aclActions(p process) *cobra.Command {
	return &cobra.Command{
		Use: "actions", Short: "List the actions that rules can name, with their objects", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			w := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "ACTION\tOBJECTS\tLEVELS")
			for _, a := range access.Actions() {
				var levels []string
				for _, l := range access.Levels {
					if l.May(a) {
						levels = append(levels, string(l))
					}
				}
				fmt.Fprintf(w, "%s\t%s\t%s\n", a, a.Objects(), strings.Join(levels, " "))
			}
			return w.Flush()
		},
	}
}
