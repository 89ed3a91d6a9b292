package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"mezzo/api/mezzo/backup"
	"mezzo/api/mezzo/discovery"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/repository"
	"mezzo/api/readable"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/lockedfile"
	"mezzo/cli/internal/output"
	"mezzo/client"
	"mezzo/internal/pause"
)

// RestoreOptions are the flags of `mezzo admin backup restore`.
type RestoreOptions struct {
	WorkDir string
	Force   bool // restore although a master of the backup answers
}

// Restorer writes the backup that open returns into the work_dir of a master. It may call open several times.
type Restorer func(ctx context.Context, o RestoreOptions, open func() (io.ReadCloser, error)) (backup.Restore, error)

const missingBackup = "FILE: the backup"

// BackupCommand returns `mezzo admin backup`.
func BackupCommand(d cmdutil.Deps, restore Restorer) *cobra.Command {
	return cmdutil.Group(&cobra.Command{
		Use:   "backup",
		Short: "Back up the masters, or restore them",
		Long: `Back up the masters' state, and restore it after all masters are lost. Tasks keep running
through both. A backup does not have the data of volumes: see mezzo volumes snapshots.
The masters also back themselves up; mezzo admin repository show lists those backups.`,
		Example: `  mezzo admin backup create mezzo.backup
  sudo mezzo admin backup restore mezzo.backup --passphrase-file=mezzo.key   # on a new master, before it starts
  sudo mezzo admin backup resume                                             # once it runs`,
	}, backupCreateCommand(d), backupVerifyCommand(d), backupRestoreCommand(d, restore), backupStatusCommand(d), backupResumeCommand(d))
}

func backupCreateCommand(d cmdutil.Deps) *cobra.Command {
	var lock lockedfile.Lock
	cmd := &cobra.Command{
		Use:   "create FILE",
		Short: "Write a backup of the running masters",
		Long: `Write a backup of the masters: agents, frameworks, quota, services, accounts, secrets, uploads and the
cluster's keys. The file appears when it is complete and checked. FILE may be -.

Anyone who can read the backup controls the cluster, so it is encrypted with the recovery key, unless a
flag says otherwise. An admin must have exported that key with mezzo admin repository key.`,
		Example: "  mezzo admin backup create mezzo.backup\n" +
			"  mezzo admin backup create mezzo.backup --recipient=age1…",
		Args: cmdutil.ArgCount(missingBackup, 1, 1),
	}
	lock.AddWriteFlags(cmd)
	unencrypted := cmd.Flags().Bool("unencrypted", false, "write the cluster's keys and secrets in clear text")
	cmd.MarkFlagsMutuallyExclusive("unencrypted", "passphrase-file", "recipient")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, args []string) error {
		var key string
		if !lock.Encrypts() && !*unencrypted {
			var err error
			if key, err = exportedKey(ctx, op); err != nil {
				return fmt.Errorf("no backup was written: %w", err)
			}
			lock.UseKey(key)
		}
		var contents *backup.Contents
		err := lock.Write(d, args[0], func(w io.Writer) error {
			return streamFromLeader(ctx, op, backup.Path, func(body io.Reader) (err error) {
				contents, err = backup.Read(io.TeeReader(body, w), nil)
				return err
			})
		})
		if err != nil {
			return fmt.Errorf("no backup was written: %w", err)
		}
		if key != "" {
			op.Progress("the backup is encrypted with the recovery key, whose fingerprint is %s", repository.Fingerprint(key))
		}
		out := d.Stdout
		if args[0] == "-" {
			out = d.Stderr
		}
		return printManifest(out, o, contents.Manifest)
	})
}

// exportedKey returns the recovery key. It fails unless an admin has exported that key, because the backup could otherwise not be
// opened once the masters are lost.
func exportedKey(ctx context.Context, op *cmdutil.Operator) (string, error) {
	keys, err := op.Client.RepositoryKeys(ctx, repository.KeyRequest{})
	if err != nil {
		return "", err
	}
	status, err := op.Client.Repository(ctx)
	if err != nil {
		return "", err
	}
	for _, k := range status.Keys {
		if len(keys.Keys) > 0 && k.Fingerprint == repository.Fingerprint(keys.Keys[0]) && !k.Kept.IsZero() {
			return keys.Keys[0], nil
		}
	}
	return "", failure.Conflict.Errorf("nobody has exported the recovery key, which would encrypt it: run `mezzo admin repository key`, " +
		"and keep " +
		"the key outside the cluster; or add --passphrase-file, --recipient or --unencrypted")
}

// streamFromLeader posts to a path of the leader, and passes the answer to use. It tries again only until an answer begins.
func streamFromLeader(ctx context.Context, op *cmdutil.Operator, path string, use func(io.Reader) error) error {
	return op.Client.Download(ctx, client.Request{Method: http.MethodPost, Path: path, Repeatable: true}, func(body io.Reader) error {
		return use(op.Counting(body, "received"))
	})
}

// printManifest describes a backup. It returns an error if uploads are missing.
func printManifest(out io.Writer, o *cmdutil.Options, m backup.Manifest) (err error) {
	if o.JSON() {
		err = (&cmdutil.Operator{Out: out}).PrintAny(m)
	} else {
		w := output.NewTable(out, "TAKEN", "RELEASE", "MASTERS", "RECORDS", "UPLOADS", "AUTHORITY")
		authority := discovery.FormatFingerprint(m.Authority)
		w.Row(m.Taken.Format(time.RFC3339), m.Release, strings.Join(m.Masters, ","), fmt.Sprint(m.Variables),
			readable.Bytes(float64(m.UploadBytes)), authority[:min(len(authority), 23)])
		err = w.Flush()
	}
	if n := len(m.MissingUploads); err == nil && n > 0 {
		return failure.Failed.Errorf("the backup is usable, but lacks %d uploaded blobs that no master could supply, such as %s: "+
			"see `mezzo image ls`", n, m.MissingUploads[0])
	}
	return err
}

func backupVerifyCommand(d cmdutil.Deps) *cobra.Command {
	var lock lockedfile.Lock
	var o cmdutil.Options
	cmd := &cobra.Command{
		Use:     "verify FILE",
		Short:   "Check a backup, and describe it",
		Long:    "Read a whole backup and compare it with its checksums. This needs no cluster. FILE may be -.\n\n" + openHelp,
		Example: "  mezzo admin backup verify mezzo.backup --passphrase-file=mezzo.key",
		Args:    cmdutil.ArgCount(missingBackup, 1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			file, err := chooseBackup(d, args[0])
			if err != nil {
				return err
			}
			f, err := openBackup(d, &lock, file)
			if err != nil {
				return err
			}
			defer f.Close()
			contents, err := backup.Read(f, nil)
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			return printManifest(d.Stdout, &o, contents.Manifest)
		},
	}
	lock.AddReadFlags(cmd)
	o.AddOutputFlag(cmd)
	return cmd
}

func backupRestoreCommand(d cmdutil.Deps, restore Restorer) *cobra.Command {
	var lock lockedfile.Lock
	var o cmdutil.Options
	to := RestoreOptions{WorkDir: "/var/lib/mezzo/master"}
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Make this machine the only master, from a backup",
		Long: `Write a backup into the empty work_dir of a master that is not running. Do this on one machine, and
only if all masters are lost. A damaged backup is refused before anything is written.

The restored master adopts the running agents and their tasks. Services launch nothing until you run
mezzo admin backup resume. The lost masters can't return, and both join tokens are new.

` + openHelp,
		Example: "  sudo mezzo admin backup restore mezzo.backup --passphrase-file=mezzo.key\n" +
			"  sudo mezzo admin backup restore /var/lib/mezzo/agent/repositories/masters --passphrase-file=mezzo.key",
		Args: cmdutil.ArgCount(missingBackup, 1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			if args[0] == "-" {
				return failure.Invalid.Errorf("a restore reads the backup twice: name a file")
			}
			file, err := chooseBackup(d, args[0])
			if err != nil {
				return err
			}
			return cmdutil.Interruptibly(cmd.Context(), d, func(ctx context.Context) error {
				progress := func(format string, args ...any) { fmt.Fprintf(d.Stderr, "mezzo: "+format+"\n", args...) }
				op := &cmdutil.Operator{Out: d.Stdout, Progress: progress}
				done, err := restore(ctx, to, func() (io.ReadCloser, error) {
					f, err := openBackup(d, &lock, file)
					return struct {
						io.Reader
						io.Closer
					}{op.Counting(interruptible{ctx, f}, "read"), f}, err
				})
				switch {
				case err != nil:
					return fmt.Errorf("restore %s: %w", file, err)
				case o.JSON():
					return op.PrintAny(done)
				}
				printRestore(d.Stdout, &done)
				_, err = fmt.Fprint(d.Stdout, afterRestore)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&to.WorkDir, "work-dir", to.WorkDir, "the master's `directory`")
	cmd.Flags().BoolVar(&to.Force, "force", false, "restore although a master of the backup still answers")
	lock.AddReadFlags(cmd)
	o.AddOutputFlag(cmd)
	return cmd
}

const afterRestore = `
Next:
  1. Start the master on this machine: ` + "`sudo mezzo init`" + `. If the agents don't know its address, run the
     line that this prints on each of them.
  2. Run ` + "`sudo mezzo admin backup status`" + ` to see what has changed since the backup.
  3. Repeat your changes of accounts, rules, secrets, quota and services. Then run ` + "`sudo mezzo admin backup resume`" + `.
  4. Add further masters, each with an empty work_dir: ` + "`sudo mezzo token master`" + ` prints the command.
`

// interruptible is a reader that fails once its context has ended.
type interruptible struct {
	ctx    context.Context
	source io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	return r.source.Read(p)
}

// oldDiskAdvice follows the cause of a pause that the masters have begun themselves.
const oldDiskAdvice = `The restored state counts as the backup; see docs/operation/backup.md#old-disks.
  - if a master still has a newer disk, stop the others and use that one: docs/operation/replog.md#most-masters-are-lost-for-good
  - repeat the later changes to accounts, rules, secrets and quota, and revoke the machines again that you have revoked since
  - volumes on a disk that was restored with a master are older too
`

func printRestore(w io.Writer, r *backup.Restore) {
	if r.Witness == "" {
		fmt.Fprintf(w, "Restored from the backup of %s, which was %s old.\n", r.Taken.Format(time.RFC3339), readable.Age(r.Restored, r.Taken))
	} else {
		fmt.Fprintf(w, "Paused at %s, because %s.\n%s", r.Restored.Format(time.RFC3339), output.OneLine(r.Cause()), oldDiskAdvice)
	}
	for _, note := range r.Notes {
		fmt.Fprintf(w, "  - %s\n", output.OneLine(note))
	}
}

func backupStatusCommand(d cmdutil.Deps) *cobra.Command {
	return cmdutil.OperatorCommand(d, &cobra.Command{
		Use:     "status",
		Short:   "Show what has changed since the backup that was restored",
		Long:    "Show whether the cluster is paused after a restore, and what mezzo admin backup resume would do.",
		Example: "  mezzo admin backup status",
		Args:    cmdutil.NoArgs,
	}, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		status, err := askResume(ctx, op, "?dry_run=true")
		if err != nil {
			return err
		}
		return printBackupStatus(op, o, status)
	})
}

func backupResumeCommand(d cmdutil.Deps) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resume",
		Short: "Let services launch tasks again after a restore",
		Long: `End the pause after a restore, as soon as all agents in the backup have returned. Check that those which
joined later are back too: once the pause is over, services stop the tasks that they have no record of.

A service that runs another version than the backup's keeps its tasks, and waits for mezzo up.

A restore locks all accounts, because some may have been removed since the backup. The command lists them,
and asks whether to let them in. Without a terminal and without --yes, they stay locked, apart from your own.
You can then run the command again, or unlock them one by one with mezzo user unlock.`,
		Example: "  mezzo admin backup resume\n  mezzo admin backup resume --force     # some agents will not return",
		Args:    cmdutil.NoArgs,
	}
	force := cmd.Flags().Bool("force", false, "go on without the agents that have not returned")
	yes := cmd.Flags().Bool("yes", false, "let all restored accounts in, without asking")
	wait := cmd.Flags().Duration("wait", 2*time.Minute, "how long to wait for agents")
	return cmdutil.OperatorCommand(d, cmd, func(ctx context.Context, op *cmdutil.Operator, o *cmdutil.Options, _ []string) error {
		letIn, err := askAboutAccounts(ctx, d, op, *yes)
		if err != nil {
			return err
		}
		notice := cmdutil.Reminder{Print: op.Progress}
		for start := time.Now(); ; {
			status, err := askResume(ctx, op, fmt.Sprint("?force=", *force, "&let_in=", letIn))
			switch {
			case err != nil:
				return err
			case !status.Paused:
				if letIn {
					op.Progress("the accounts can log in again")
				}
				return printBackupStatus(op, o, status)
			case time.Since(start) >= *wait:
				return errors.Join(printBackupStatus(op, o, status),
					failure.Unavailable.Errorf("the cluster is still paused: bring the agents back, or add --force to go on without them"))
			}
			notice.Remind("waiting: %s", output.OneLine(strings.Join(status.Review.Obstacles[:min(len(status.Review.Obstacles), 3)], "; ")))
			if err := pause.For(ctx, time.Second); err != nil {
				return err
			}
		}
	})
}

// askAboutAccounts lists the accounts that a restore has locked, and reports whether the user wants to let them in. Without a
// terminal they stay locked, which a later command can undo. But frameworks would lose their tasks, so with those it fails.
func askAboutAccounts(ctx context.Context, d cmdutil.Deps, op *cmdutil.Operator, yes bool) (letIn bool, err error) {
	status, err := askResume(ctx, op, "?dry_run=true")
	hasFrameworks := status.Paused && slices.ContainsFunc(status.Accounts, func(a backup.Account) bool { return len(a.Frameworks) > 0 })
	if err != nil || len(status.Accounts) == 0 || d.Keyboard == nil && !hasFrameworks && !yes {
		return false, err
	}
	if err := printAccounts(d.Stderr, status.Accounts); err != nil {
		return false, err
	}
	if yes {
		return true, nil
	}
	const problem = "these accounts would work again, with the secrets that they had in the backup; " +
		"first run `mezzo user rm` or `mezzo user lock` for each that must stay out"
	err = cmdutil.Confirm(ctx, d, problem, "Let them all in?", "--yes")
	return err == nil, err
}

func printAccounts(out io.Writer, accounts []backup.Account) error {
	w := output.NewTable(out, "LOCKED ACCOUNT", "ACCESS", "TEAMS", "FRAMEWORKS")
	for _, a := range accounts {
		w.Row(a.Name, a.Access, output.Abridged(a.Teams, 5), output.Abridged(a.Frameworks, 5))
	}
	return w.Flush()
}

// printLockedAccounts lists the accounts that a restore has locked, if there are any, and says how to let them in.
func printLockedAccounts(out io.Writer, accounts []backup.Account) error {
	if len(accounts) == 0 {
		return nil
	}
	fmt.Fprintln(out)
	if err := printAccounts(out, accounts); err != nil {
		return err
	}
	_, err := fmt.Fprint(out, "\nThe restore has locked these accounts, because they may have been removed since the backup.\n"+
		"Run `mezzo user rm` or `mezzo user lock` for each that must stay out. `mezzo admin backup resume --yes` lets all others in,\n"+
		"and `mezzo user unlock NAME` lets in one.\n")
	return err
}

func askResume(ctx context.Context, op *cmdutil.Operator, query string) (status backup.Status, err error) {
	err = streamFromLeader(ctx, op, backup.ResumePath+query, func(body io.Reader) error {
		return json.NewDecoder(io.LimitReader(body, 64<<20)).Decode(&status)
	})
	if status.Review == nil {
		status.Review = &backup.Review{}
	}
	return status, err
}

func printBackupStatus(op *cmdutil.Operator, o *cmdutil.Options, s backup.Status) error {
	if o.JSON() {
		return op.PrintAny(s)
	}
	if s.Restore == nil {
		fmt.Fprintln(op.Out, "The cluster is not paused after a restore.")
		return printLockedAccounts(op.Out, s.Accounts)
	}
	printRestore(op.Out, s.Restore)
	for _, reason := range s.Review.Obstacles {
		fmt.Fprintf(op.Out, "  - %s\n", output.OneLine(reason))
	}
	if len(s.Review.Findings) > 0 {
		fmt.Fprintln(op.Out)
		w := output.NewTable(op.Out, "TEAM", "NAME", "SINCE THE BACKUP")
		for _, f := range s.Review.Findings {
			w.Row(f.Team, f.Name, f.Message)
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
	end := "\nThe pause is over.\n"
	if s.Paused {
		end = "\nThe cluster is paused: services launch no task until you run `mezzo admin backup resume`.\n"
	}
	end += "If you have set a policy for snapshots, the backup's may be outdated. Retention spares its snapshots from before the restore\n" +
		"until you confirm it with `mezzo volumes protect VOLUME`.\n"
	fmt.Fprint(op.Out, end)
	return printLockedAccounts(op.Out, s.Accounts)
}
