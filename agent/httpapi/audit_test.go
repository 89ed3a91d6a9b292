package httpapi

import (
	"testing"

	v1 "mezzo/api/mesos/v1"
	"mezzo/internal/tasktool"
)

// TestDescribeCommand checks that an entry names the program, the path or the ports, and never an argument.
func TestDescribeCommand(t *testing.T) {
	command := func(args ...string) *v1.CommandInfo {
		return &v1.CommandInfo{Shell: new(false), Value: &args[0], Arguments: args}
	}
	disguised := command("rm", tasktool.PackVerb, "/")
	disguised.Arguments = []string{tasktool.Path, tasktool.PackVerb, "/"}
	forward := command(tasktool.Path, tasktool.ForwardVerb)
	forward.Environment = &v1.Environment{Variables: []*v1.Environment_Variable{{Name: new(tasktool.ForwardedPorts), Value: new("80,81")}}}
	for want, c := range map[string]*v1.CommandInfo{
		"exec program=psql":                    command("psql", "-W", "s3cret"),
		`exec program="psql…"`:                 command("psql -W s3cret"),
		`exec program="PASSWORD…"`:             command("PASSWORD=s3cret", "psql"),
		"exec program=/bin/sh":                 {Value: new("psql -W s3cret")},
		"exec program=mysql":                   command(tasktool.Path, tasktool.EnterVerb, "/", "mysql", "-ps3cret"),
		"exec program=rm":                      disguised,
		"cp direction=out path=/etc/hosts":     command(tasktool.Path, tasktool.PackVerb, "/etc/hosts"),
		"cp direction=in name=a.txt path=/srv": command(tasktool.Path, tasktool.UnpackVerb, "/srv", "a.txt"),
		"cp direction=in":                      command(tasktool.Path, tasktool.UnpackVerb),
		"port-forward ports=any":               command(tasktool.Path, tasktool.ForwardVerb),
		"port-forward ports=80,81":             forward,
	} {
		a := describeCommand(c)
		if got := a.Verb + " " + a.DetailsText(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
