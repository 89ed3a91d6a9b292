package run

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"mezzo/api/errs"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/internal/cmdutil"
	"mezzo/cli/internal/output"
	"mezzo/internal/bundle"
	"mezzo/internal/secretlike"
	"mezzo/internal/sorted"
)

// consentFlags are the flags of `mezzo run` that answer its questions in advance.
type consentFlags struct{ credentials, public, brokenLinks, ignoreSbatch bool }

func (c *consentFlags) addFlags(f *pflag.FlagSet) {
	cmdutil.AddCredentialsFlag(f, &c.credentials)
	f.BoolVar(&c.public, "allow-public", false, "run although a value that looks secret would be visible to everybody who sees the job")
	f.BoolVar(&c.brokenLinks, "allow-broken-links", false, "run although a symlink leads to a directory that is not uploaded")
	f.BoolVar(&c.ignoreSbatch, "ignore-sbatch", false, "run a script without the settings of its #SBATCH lines")
}

// askAndUpload asks about the probable mistakes in a job, and then uploads its files. Nothing leaves this machine before the last answer.
func (s *runSpec) askAndUpload(ctx context.Context, c *console, job *spec.OneOff) (err error) {
	confirm := func(answered bool, problem, flag string) {
		if err == nil && !answered && problem != "" {
			err = cmdutil.Confirm(ctx, c.d, output.OneLine(problem), "Run the job anyway?", flag)
		}
	}
	t := &job.Task
	confirm(s.consent.ignoreSbatch, s.sbatchProblem(t, c.d.Stdin), "--ignore-sbatch")
	confirm(s.consent.public, publicSecret(t, c.d.Environ), "--allow-public")
	if name := s.missingSecret(t); name != "" {
		confirm(false, name+" is not set in your environment, or is empty, so the job would get an empty value", "-e "+name+"=")
	}
	if i := slices.IndexFunc(t.Env, func(v spec.Variable) bool { return secretlike.Variable(v.Name, v.Value) }); i >= 0 && err == nil {
		// The submission reports any other error.
		old := c.op.Client.RequireCurrent(ctx, "would show the value of "+t.Env[i].Name+" to everybody who sees the job")
		if errors.Is(old, errs.Unsupported) {
			confirm(s.consent.public, errs.Text(old), "--allow-public")
		}
	}
	for _, a := range s.bundles.archives {
		if err == nil {
			err = cmdutil.ConfirmCredentials(ctx, c.d, a, s.consent.credentials)
		}
		confirm(s.consent.brokenLinks, brokenLinks(a, t), "--allow-broken-links")
	}
	if err == nil && s.upload {
		var a *bundle.Archive
		if a, err = c.op.PackDirectory(ctx, c.d, s.consent.credentials); err != nil {
			return err
		}
		if confirm(s.consent.brokenLinks, brokenLinks(a, t), "--allow-broken-links"); err != nil {
			return err
		}
		t.Upload.Path = currentDirectory()
		t.Directory, err = c.op.SendDirectory(ctx, a, c.progress, c.warn)
	}
	if err != nil {
		return err
	}
	return s.bundles.upload(ctx, c)
}

// missingSecret returns the name of a variable that looks secret, and for which `-e NAME` has found no value, or "".
func (s *runSpec) missingSecret(t *spec.Task) string {
	for _, v := range t.Env {
		if v.Value == "" && v.Secret == nil && !slices.Contains(s.env, v.Name+"=") && secretlike.Variable(v.Name, "any") {
			return v.Name
		}
	}
	return ""
}

// brokenLinks describes the symlinks in a that lead to directories which t will lack, or returns "". A program fails on a missing file,
// but a pattern such as data/*.csv simply matches nothing.
func brokenLinks(a *bundle.Archive, t *spec.Task) string {
	broken := slices.DeleteFunc(sorted.Keys(a.OuterDirs), func(name string) bool {
		target := a.OuterDirs[name]
		return path.IsAbs(target) && t.HostFiles ||
			slices.ContainsFunc(t.Mounts, func(m spec.Mount) bool { return strings.HasPrefix(target+"/", m.Target+"/") })
	})
	if len(broken) == 0 {
		return ""
	}
	return fmt.Sprintf("symlinks in %s lead to directories that the job will lack: %s. Copy those directories here, mount them with -v, "+
		"or list the links in %s", a.Source, bundle.SomeOf(broken), bundle.IgnoreFile)
}

// publicSecret describes a variable that looks secret and whose value is in a public part of t, or returns "". That happens when the
// user's shell expands "$API_TOKEN" in the command. environ is the user's environment.
func publicSecret(t *spec.Task, environ []string) string {
	public := slices.Concat(t.Entrypoint, t.Command, t.URIs)
	if t.Health != nil {
		public = append(public, t.Health.Command...)
	}
	for _, key := range sorted.Keys(t.Labels) {
		public = append(public, key+"="+t.Labels[key])
	}
	variables := slices.Clone(environ)
	for word := range strings.FieldsSeq(strings.Join(public, " ")) { // env API_TOKEN=… program, also in a shell's script
		name, value, _ := strings.Cut(word, "=")
		if strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") == "" && !strings.ContainsAny(value, "$`") { // the job fills those in
			variables = append(variables, name+"="+strings.Trim(value, `"';`))
		}
	}
	for _, pair := range variables {
		name, value, _ := strings.Cut(pair, "=")
		has := func(text string) bool { return strings.Contains(text, value) }
		if secretlike.Variable(name, value) && isDistinctive(value) && slices.ContainsFunc(public, has) {
			return fmt.Sprintf("the command line has the value of %s, which everybody who sees the job could read. "+
				"Pass it with -e %[1]s, and let a shell in the job expand it: sh -c '… $%[1]s'", name)
		}
	}
	return ""
}

// isDistinctive reports whether a secret's value is unlikely to be in a command by chance, as "postgres", "true" or a path would be.
func isDistinctive(value string) bool {
	isWord := len(value) < 16 && strings.Trim(value, "abcdefghijklmnopqrstuvwxyz") == ""
	return len(value) >= 6 && !isWord && !strings.ContainsAny(value[:1], "/$.~")
}
