package run

import (
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/lazy"
	"mezzo/api/mesos/v1"
	"mezzo/api/mezzo/failure"
	"mezzo/api/readable"
)

// imageLike matches words that can be an image's reference: "busybox",
// "nginx:1.27", "registry:5000/team/app@sha256:…", "file:///images/app.tar". Many
// commands match too.
var imageLike = lazy.Regexp(`^(file:.*|[A-Za-z0-9\[][A-Za-z0-9._:@/\]-]*)$`)

// setArguments takes the image and the command from the arguments of `mezzo run`. The first argument
// is the image, unless a flag says what to run or the arguments follow "--".
func (s *runSpec) setArguments(flags *pflag.FlagSet, args []string) {
	s.command = args
	// Fetched files are in the sandbox. Scripts that use `--image IMAGE -- COMMAND` rely on starting there too.
	s.inSandbox = len(s.uris) > 0 || s.image != "" && len(args) > 0
	flagSaysWhat := s.image != "" || s.hostFiles || s.groupFile != ""
	beginsWithImage := len(args) > 0 && flags.ArgsLenAtDash() != 0 && imageLike().MatchString(args[0])
	if flagSaysWhat || !beginsWithImage {
		return
	}
	s.image = args[0]
	s.command = args[1:]
	if len(s.command) > 0 && s.command[0] == "--" { // flag parsing stopped at the image
		s.command = s.command[1:]
	}
}

// checkImageGiven requires either an image or --host-files for a command. A forgotten image must not
// make the command run as root on the agent's own file system.
func (s *runSpec) checkImageGiven(flags *pflag.FlagSet) error {
	for _, name := range imageFlags() {
		if s.hostFiles && flags.Changed(name) {
			return failure.Invalid.Errorf("--%s can't be combined with --host-files: it needs an image", name)
		}
	}
	switch {
	case s.image != "" && s.hostFiles:
		return failure.Invalid.Errorf("--host-files can't be combined with --image: the task would see the files of %s", s.image)
	case s.image != "" || s.hostFiles || len(s.command) == 0:
		return nil // a run with neither an image nor a command is left for job to reject
	}
	onHost := commandLine(flags, "--host-files", s.command)
	if !imageLike().MatchString(s.command[0]) {
		return failure.Invalid.Errorf("missing image: add --image=IMAGE, or run %s on the agent's own files: `%s`", s.command[0], onHost)
	}
	return failure.Invalid.Errorf("missing image. To run in the image %s: `%s`. To run the program %s on the agent's own files: `%s`",
		s.command[0], commandLine(flags, "--image="+readable.QuoteWord(s.command[0]), s.command[1:]), s.command[0], onHost)
}

// commandLine builds a corrected `mezzo run` command line to suggest in an error. It consists of the
// flags that the user set, extraFlag and command.
func commandLine(flags *pflag.FlagSet, extraFlag string, command []string) string {
	words := []string{"mezzo run"}
	flags.Visit(func(f *pflag.Flag) {
		for _, v := range flagValues(f.Value) {
			switch {
			case f.Value.Type() == "bool" && v == "true" && f.Shorthand != "":
				words = append(words, "-"+f.Shorthand)
				continue
			case f.Value.Type() == "bool" && v == "true":
				words = append(words, "--"+f.Name)
				continue
			}
			words = append(words, "--"+f.Name+"="+readable.QuoteWord(v))
		}
	})
	words = append(words, extraFlag)
	if len(command) > 0 {
		words = append(words, "--")
	}
	for _, w := range command {
		words = append(words, readable.QuoteWord(w))
	}
	return strings.Join(words, " ")
}

// imageField is an example, for error messages, of the JSON that sets a TaskInfo's image.
const imageField = `"container": {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox:1.36"}}}}`

// checkGroupImages requires an image for each task in the --group file, so that none runs on the
// agent's own files by accident. It is not called if --host-files is set.
func checkGroupImages(file string, tasks []*v1.TaskInfo) error {
	for i, t := range tasks {
		if !hasImage(t.GetContainer()) {
			return failure.Invalid.Errorf("--group %s: task %d (%s) has no image: add %s to it, "+
				"or give --host-files to run it on the agent's own files", file, i+1, t.GetName(), imageField)
		}
	}
	return nil
}

func hasImage(c *v1.ContainerInfo) bool {
	return c.GetMesos().GetImage() != nil || c.GetDocker().GetImage() != ""
}
