package masterlog

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"mezzo/api/errs"
	api "mezzo/api/wire/replog"
	"mezzo/master/registry"
	"mezzo/replog/paxos"
)

// StateCommand returns `mezzo admin state`, a read-only view of the variables (named, versioned values) in
// the replicated log.
func StateCommand(d Deps) *cobra.Command {
	c := &cobra.Command{
		Use:   "state",
		Short: "Show the variables in the replicated log",
		Long: `Show the variables that masters and frameworks store in the replicated log:
registry/agent/…, registry/framework/…, registry/role/…, registry/maintenance, and those
of frameworks. Read them from running masters (--master), or from the directory of a
stopped master (--dir).`,
		Example: "  sudo mezzo admin state\n  sudo mezzo admin state get registry/maintenance",
	}
	c.AddCommand(stateList(d), stateGet(d))
	return c
}

// variable is a variable in the log, with its newest value.
type variable struct {
	Name    string `json:"name"`
	Version uint64 `json:"version"`
	Bytes   int    `json:"bytes"`
	value   []byte
}

// readVariables replays the log and returns the resulting variables by name. It skips entries that
// are not known to be chosen (committed), and warns about them on stderr.
func readVariables(ctx context.Context, source logSource, stderr io.Writer) (map[string]variable, error) {
	all := map[string]variable{}
	var skipped []uint64
	err := source.read(ctx, 0, 0, func(e paxos.Entry, chosen bool) error { // 0, 0: the whole log
		if e.Kind != paxos.Data {
			return nil
		}
		if !chosen {
			skipped = append(skipped, e.Position)
			return nil
		}
		changes := &api.Changes{}
		if err := proto.Unmarshal(e.Data, changes); err != nil {
			return fmt.Errorf("the entry at position %d can't be read: %w: %w", e.Position, err, errs.Corrupt)
		}
		for _, c := range changes.GetChanges() {
			v := c.GetPut()
			if v == nil {
				delete(all, c.GetDelete())
				continue
			}
			version := v.GetVersion()
			if version == 0 { // 0 stands for the entry's position
				version = e.Position
			}
			all[v.GetName()] = variable{Name: v.GetName(), Version: version, Bytes: len(v.GetValue()), value: v.GetValue()}
		}
		return nil
	})
	if len(skipped) > 0 {
		fmt.Fprintf(stderr, "mezzo: warning: entries from position %d on are left out, because this master had not recorded them as final; "+
			"`mezzo admin replog read` shows them\n", skipped[0])
	}
	return all, err
}

func stateList(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "ls [PREFIX]", Short: "List all variables, or those with a prefix", Args: cobra.MaximumNArgs(1),
		Example: "  mezzo admin state ls registry/agent/",
		RunE: func(c *cobra.Command, args []string) error {
			asJSON, err := o.wantJSON()
			if err != nil {
				return err
			}
			source, err := o.source()
			if err != nil {
				return err
			}
			all, err := readVariables(c.Context(), source, d.Stderr)
			if err != nil {
				return err
			}
			prefix := strings.Join(args, "") // there is at most one argument
			list := []variable{}             // not nil, so that JSON shows []
			for _, v := range all {
				if strings.HasPrefix(v.Name, prefix) {
					list = append(list, v)
				}
			}
			slices.SortFunc(list, func(a, b variable) int { return strings.Compare(a.Name, b.Name) })
			if asJSON {
				return printJSON(d.Stdout, list)
			}
			w := tabwriter.NewWriter(d.Stdout, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "NAME\tVERSION\tBYTES")
			for _, v := range list {
				fmt.Fprintf(w, "%s\t%d\t%d\n", v.Name, v.Version, v.Bytes)
			}
			return w.Flush()
		},
	}
	o.addFlags(c, withMaster|withDir)
	return c
}

func stateGet(d Deps) *cobra.Command {
	o := &logOptions{deps: d}
	c := &cobra.Command{
		Use: "get NAME", Short: "Print the value of a variable", Args: cobra.ExactArgs(1),
		Long:    "Print the value of a variable: as JSON if it belongs to the registry, otherwise unchanged.",
		Example: "  mezzo admin state get registry/maintenance",
		RunE: func(c *cobra.Command, args []string) error {
			source, err := o.source()
			if err != nil {
				return err
			}
			all, err := readVariables(c.Context(), source, d.Stderr)
			if err != nil {
				return err
			}
			v, ok := all[args[0]]
			if !ok {
				return fmt.Errorf("there is no variable %q: `mezzo admin state ls` lists them: %w", args[0], errs.NotFound)
			}
			text := v.value
			if v.Name == registry.AccessName {
				return fmt.Errorf("%s is encrypted: `mezzo user ls` and `mezzo acl ls` show its content: %w", v.Name, errs.Invalid)
			}
			if strings.HasPrefix(v.Name, registry.Prefix) {
				m, err := registry.Decode(registry.Change{Name: v.Name, Value: v.value})
				if err != nil {
					return err
				}
				if text, err = (protojson.MarshalOptions{Multiline: true, AllowPartial: true}).Marshal(m); err != nil {
					return err
				}
				text = append(text, '\n')
			}
			_, err = d.Stdout.Write(text)
			return err
		},
	}
	o.addFlags(c, withMaster|withDir)
	return c
}
