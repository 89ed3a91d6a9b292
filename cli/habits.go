package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"mezzo/internal/spell"
)

// New users try the commands of docker, kubectl and nomad. Where mezzo has the same
// thing, the word is an alias. Otherwise the error says what to do instead. If the word
// is none of those, the error suggests the command that it may be a typing error for.

// aliases are other tools' names for a command that does the same, by its name here.
var aliases = map[string][]string{
	"ps":       {"tasks"},
	"kill":     {"stop"},
	"top":      {"stats"},
	"agents":   {"nodes"},
	"describe": {"inspect"},
}

func withAliases(commands []*cobra.Command) []*cobra.Command {
	for _, c := range commands {
		c.Aliases = append(c.Aliases, aliases[c.Name()]...)
	}
	return commands
}

const (
	noServices = "there are no services yet: `mezzo run -d` starts one task; to keep tasks running, use a framework (docs/frameworks.md)"
	ownImages  = "agents fetch an image when a task needs it: `mezzo run --image=IMAGE`"
	listing    = "`mezzo ps` lists tasks, `mezzo agents` agents, `mezzo frameworks` frameworks"
	removal    = "`mezzo kill TASK` ends a task; you don't need to remove ended tasks"
	inDetail   = "`mezzo describe NAME` shows what happened to a task, an agent or a framework; `mezzo ps -a` lists how tasks ended"
	cordons    = "`mezzo agents deactivate AGENT` keeps new tasks away from an agent, " +
		"`mezzo agents reactivate AGENT` allows them again, `mezzo drain AGENT` also ends its tasks"
	hostNet = "tasks use the network of their agent: " +
		"connect to the agent's host, which `mezzo ps` shows, and the port that the program listens on"
	copying  = "`mezzo exec TASK -- cat FILE > FILE` copies a file out of a task, `mezzo exec -i TASK -- sh -c 'cat > FILE' < FILE` into it"
	whichOne = "--master or the variable MEZZO_MASTER names the cluster"
)

// pointers has the advice for commands of other tools that mezzo lacks.
var pointers = map[string]string{
	"status": "`mezzo ps` lists tasks, `mezzo agents` agents, `mezzo top` shows what they use", "info": listing, "cluster-info": listing,
	"get": listing, "ls": listing, "list": listing, "pods": listing, "pod": listing, "container": listing, "containers": listing,
	"task": listing, "alloc": listing, "node": "`mezzo agents` lists agents, `mezzo drain AGENT` empties one", "machines": listing,
	"server": "`mezzo log status` shows the masters", "masters": "`mezzo log status` shows the masters",
	"events": inDetail, "history": inDetail,
	"pull": ownImages, "push": ownImages, "build": ownImages, "image": ownImages, "images": ownImages,
	"rm": removal, "delete": removal, "remove": removal, "prune": removal, "system": removal, "purge": removal,
	"start": noServices, "restart": noServices, "create": noServices, "apply": noServices, "deploy": noServices, "deployment": noServices,
	"scale": noServices, "rollout": noServices, "service": noServices, "services": noServices, "job": noServices, "jobs": noServices,
	"up": noServices, "update": noServices, "plan": noServices, "compose": noServices, "stack": noServices,
	"cordon": cordons, "uncordon": cordons, "taint": cordons,
	"port": hostNet, "port-forward": hostNet, "expose": hostNet, "network": hostNet, "proxy": hostNet,
	"cp": copying, "config": whichOne, "context": whichOne,
	"sh": "`mezzo exec -it TASK sh` opens a shell in a task", "ssh": "`mezzo exec -it TASK sh` opens a shell in a task",
	"volume":    "`mezzo volumes` lists docker's volumes; `mezzo run --volume=HOST:CONTAINER` shows a task a directory of its agent",
	"namespace": "`mezzo roles` lists the roles that share the cluster", "namespaces": "`mezzo roles` lists the roles that share the cluster",
}

// Root makes c answer unknown commands with advice. All commands have been added to c;
// typed is the command line without the program's name.
func Root(c *cobra.Command, typed []string) {
	c.Args = func(c *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		if text := pointers[args[0]]; text != "" {
			return fmt.Errorf("there is no command %q: %s", args[0], text)
		}
		var known []string
		for _, x := range c.Commands() {
			if !x.Hidden {
				known = append(append(known, x.Name()), x.Aliases...)
			}
		}
		if guess := spell.Slip(args[0], known); guess != "" {
			return fmt.Errorf("there is no command %q; did you mean `%s %s`?", args[0], c.CommandPath(), guess)
		}
		return fmt.Errorf("there is no command %q; `%s --help` lists them", args[0], c.CommandPath())
	}
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	c.DisableFlagsInUseLine = true
	// The error is about the unknown command, not about its flags.
	c.FParseErrWhitelist.UnknownFlags = len(typed) > 0 && !strings.HasPrefix(typed[0], "-")
}

// flagPointers has the advice for flags of `docker run` and `kubectl run` that `mezzo
// run` lacks.
var flagPointers = map[string]string{
	"rm": "leave it out: agents remove the files of ended tasks by themselves", "memory": "it is --mem", "m": "it is --mem",
	"cpu": "it is --cpus", "cpu-shares": "it is --cpus", "command": "the command follows the flags, after --",
	"entrypoint": "the command after -- replaces the image's entry point and command",
	"publish":    hostNet, "p": hostNet, "publish-all": hostNet, "P": hostNet,
	"network": hostNet, "net": hostNet, "port": hostNet, "expose": hostNet,
	"restart": noServices, "replicas": noServices, "count": noServices,
	"mount":        "it is --volume=HOST:CONTAINER",
	"workdir":      "change the directory in the command: sh -c 'cd DIR && exec …'",
	"w":            "change the directory in the command: sh -c 'cd DIR && exec …'",
	"stop-timeout": "it is --kill-grace",
	"label":        "`mezzo run` sets no labels yet; a task of --group can have them",
	"l":            "`mezzo run` sets no labels yet; a task of --group can have them",
	"env-file":     "it is --env, once for each variable", "privileged": "tasks of `mezzo run` are never privileged",
}

// FlagError returns the error for a flag that was not understood, with advice.
func FlagError(c *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	switch {
	case !errors.As(err, &unknown):
	case c.Name() == "run" && flagPointers[unknown.GetSpecifiedName()] != "":
		return fmt.Errorf("%w; %s", err, flagPointers[unknown.GetSpecifiedName()])
	}
	return fmt.Errorf("%w; see `%s --help`", err, c.CommandPath())
}
