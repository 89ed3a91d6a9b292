package task

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/services"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/cli/internal/resolve"
	"mezzo/cli/internal/results"
	"mezzo/internal/tasktool"
	"mezzo/internal/tenantfs/tarball"
)

const cpLong = `Copy a file or a directory from a task to this machine, or into a running task.

If TARGET is a directory, the copy is put into it; otherwise the copy is named TARGET.
DIR/. copies only the content of DIR. Existing files are replaced. A relative path in a
task begins at its working directory.

The copy runs in the task's container, as its user, and needs the same permission as
mezzo exec. The image needs no shell and no tar. Copies belong to the user that receives them.
Symlinks that lead out of a copy from a task are skipped, unless you pass --all-links.

After a task has ended, only the directory with its output is left, until its agent
removes it; docs/guides/inspecting.md says how a task writes there. A relative path then
begins at that directory. Such a copy needs the same permission as mezzo logs.

For an array or a gang, TARGET gets a folder for each element, named after its index, with
the files of the attempt that succeeded. A folder appears only when it is complete, and a
second call fetches only the rest. If any results are missing, the command fails, and lists
their indexes with the next step. The copy from a single job that has succeeded is
also complete, or the command fails. A skipped file counts as missing, without --skip-special.

TASK is an ID, the beginning of an ID, a name, or a service, as for mezzo exec.
Write a local name that has a colon as ./NAME.`

// copied is the result of `mezzo cp -o json`.
type copied struct {
	Bytes int64 `json:"bytes"` // the content of all files
}

// CpCommand returns `mezzo cp`, which copies files between a task and this machine.
func CpCommand(d cmdutil.Deps) *cobra.Command {
	var user string
	var links results.Links
	cmd := &cobra.Command{
		Use:   "cp [TASK:]SOURCE [TASK:]TARGET",
		Short: "Copy files from or into a task",
		Long:  cpLong,
		Example: `  mezzo cp web:/etc/nginx/nginx.conf .
  mezzo cp db:/var/log/postgresql logs
  mezzo cp report:results .   # from a job that has ended
  mezzo cp sweep:out results  # from all elements of an array, into results/INDEX
  mezzo cp site/. web.2:/usr/share/nginx/html`,
		Args: cmdutil.ArgCount("SOURCE or TARGET", 2, 2),
	}
	cmd.Flags().StringVarP(&user, "user", "u", "", "user in the task, `name or uid[:gid]` (default: the task's)")
	cmd.Flags().BoolVar(&links.AllLinks, "all-links", false, "also create symlinks on this machine that lead out of the copy")
	cmd.Flags().BoolVar(&links.SkipSpecial, "skip-special", false,
		"accept a job's results without their devices, pipes, sockets and symlinks that lead out of the copy")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		fromTask, source := splitTaskPath(args[0])
		toTask, target := splitTaskPath(args[1])
		if (fromTask == "") == (toTask == "") || source == "" || target == "" {
			return errors.New("exactly one of SOURCE and TARGET must be TASK:PATH, as in `mezzo cp web:/etc/hosts .`")
		}
		if _, err := os.Stat(source); toTask != "" && err != nil {
			return fmt.Errorf("%s: %w", source, errors.Unwrap(err))
		}
		toolArgs := []string{tasktool.PackVerb, source}
		if toTask != "" {
			toolArgs = []string{tasktool.UnpackVerb, target, tasktool.NameOf(source)}
		}
		_, tool, err := newToolRun(ctx, d, op, fromTask+toTask, user, toolArgs...)
		var ended *resolve.KnownTask
		var succeeded *services.OneOff
		if err != nil && fromTask != "" {
			ended, succeeded, err = findEnded(ctx, d, op, fromTask, err)
		}
		if array, ok := errors.AsType[*resolve.ArrayError](err); ok && fromTask != "" {
			return collectArray(ctx, op, fromTask, results.Request{Array: array.Job, Path: source, Dir: target, Links: links}, o.JSON())
		}
		if err != nil {
			return err
		}
		var result copied
		skipped := false
		reported := time.Now()
		options := tarball.Options{
			Skipped: func(name, why string) {
				skipped = true
				op.Progress("skipped %s: %s", output.OneLine(tasktool.ShownName(name)), output.OneLine(why))
			},
			Progress: func(bytes int64) {
				result.Bytes = bytes
				if time.Since(reported) >= cmdutil.UploadProgressInterval {
					reported = time.Now()
					op.Progress("copied %s", readable.Bytes(float64(bytes)))
				}
			},
		}
		unpack := func(archive io.Reader) error {
			return tasktool.Unpack(archive, target, tasktool.NameOf(source), links.AllLinks, options)
		}
		switch {
		case succeeded != nil:
			err = copyResults(ctx, op, succeeded, fromTask, source, unpack, func() bool { return skipped && !links.SkipSpecial })
		case ended != nil:
			err = copyFromSandbox(ctx, op, ended, source, unpack)
		case toTask != "":
			tool.grace = 10 * time.Second // An archive marks its end. Without that mark, the program removes the unfinished file.
			err = tool.run(ctx, func(_ io.Reader, stdin io.Writer) error { return tasktool.Pack(stdin, source, options) })
		default:
			err = tool.run(ctx, func(stdout io.Reader, _ io.Writer) error { return unpack(stdout) })
		}
		if err != nil || !o.JSON() {
			return output.Untrusted(err)
		}
		return op.PrintAny(result)
	})
}

// splitTaskPath splits TASK:PATH. task is empty for a local path. A service is named PROJECT/SERVICE, so only a slash or a
// dot at the beginning marks a path with a colon as local.
func splitTaskPath(arg string) (task, path string) {
	task, path, found := strings.Cut(arg, ":")
	if !found || task == "" || task[0] == '/' || task[0] == '.' {
		return "", arg
	}
	return task, path
}
