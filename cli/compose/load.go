package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"mezzo/api/errs"
	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services/spec"
	"mezzo/internal/bundle"
	"mezzo/internal/lateinit"
	"mezzo/internal/sorted"
)

// maxFileBytes limits a Compose file, an env file and a file of labels.
const maxFileBytes = 8 << 20

// Options says what Load reads.
type Options struct {
	// Dir is the absolute directory that Files and EnvFiles are relative to.
	Dir string
	// Files are merged in order; "-" is Stdin. The default is $COMPOSE_FILE, or else compose.yaml under one of its
	// usual names, with its override file. Relative paths in all files start at the directory of the first.
	Files []string
	Stdin io.Reader
	// Name is the project's name. The default is $COMPOSE_PROJECT_NAME, the file's name key, or its directory's name.
	Name string
	// Profiles are the active profiles. The default is $COMPOSE_PROFILES.
	Profiles []string
	// Services are those that the user has named. Their profiles are active too.
	Services []string
	// EnvFiles replace the file .env beside the first Compose file.
	EnvFiles []string
	// Environ is the user's environment, as os.Environ returns it. It takes precedence over EnvFiles.
	Environ []string
	// Strict refuses each variable that is not set or is empty, unless the file gives it a default.
	Strict bool
	// Stored returns the variables that the cluster holds for a project, by name. They take precedence over
	// Environ and over all env files; see stored.go. Without Stored, Load needs no cluster.
	Stored func(project string) (map[string]StoredVariable, error)
	// IsKey keeps the cluster's key out of the uploaded directories. It may be nil.
	IsKey bundle.KeyTest
}

// Load reads and translates a project. It reports all problems of the files as notes. It only reads files and calls o.Stored
// and o.IsKey, and sends nothing anywhere.
//
// Errors: errs.NotFound if there is no file; others if a file that o names can't be read; those of o.Stored.
func Load(ctx context.Context, o Options) (*Result, error) {
	vars := newVariables(o.Environ)
	files, err := o.readFiles(vars.values["COMPOSE_FILE"])
	if err != nil {
		return nil, err
	}
	r, err := o.translate(ctx, files, vars)
	if err != nil || o.Stored == nil || !vars.mayNeedStored(r) {
		return r, err
	}
	// The first pass has found the project's name, even if a variable is missing.
	project := vars.values["COMPOSE_PROJECT_NAME"]
	stored, err := o.Stored(project)
	if err != nil || len(stored) == 0 {
		return r, err
	}
	vars = newVariables(o.Environ)
	vars.useStored(project, stored)
	return o.translate(ctx, files, vars)
}

// translate is one pass of Load.
func (o *Options) translate(ctx context.Context, files []types.ConfigFile, vars *variables) (*Result, error) {
	vars.strict = o.Strict
	vars.offline = o.Stored == nil
	r := &Result{Place: Place{Dir: filepath.Dir(files[0].Filename), Named: true, Instance: o.Name != ""}}
	for _, f := range files {
		r.Files = append(r.Files, relativeTo(o.Dir, f.Filename))
	}
	r.Override, r.UnusedOverrides = o.overrides(files, vars.values["COMPOSE_FILE"])
	defer r.sortNotes()
	if len(files) == 1 && isMarathon(files[0].Content) {
		translateMarathon(r, files[0].Content, o.Name)
		return r, nil
	}
	dir := filepath.Dir(files[0].Filename)
	if err := vars.readEnvFiles(*o, dir); err != nil {
		return nil, err
	}
	for _, name := range vars.envFiles {
		r.EnvFiles = append(r.EnvFiles, relativeTo(o.Dir, name))
	}
	r.Place.Named, r.Place.Instance = o.names(vars, files), o.namesApart(vars)
	t := &translator{reporter: reporter{result: r}, dir: dir, vars: vars, named: o.Services, isKey: o.IsKey}
	t.uses = sync.OnceValue(func() []use { return t.findUses(ctx, *o, files) })
	if t.refuseStoredUses(ctx, *o, files) {
		return r, nil
	}
	if err := t.load(ctx, *o, files); err != nil {
		t.refuseFile(err, files)
	}
	t.reportStored()
	vars.report(t.reporter)
	return r, nil
}

// ProjectName returns the name that Load would give the project, or "" if there is no file. It works for
// most files that Load refuses, and reads none of the files that they mount.
func ProjectName(ctx context.Context, o Options) string {
	name, _ := Locate(ctx, o)
	return name
}

// Place says where a project's files are, and where its name comes from.
type Place struct {
	Dir   string // the absolute directory of the first file
	Named bool   // the user or a file has chosen the name; otherwise it is that of Dir
	// Instance is set if the name comes from a flag or a variable, as for a second copy of the application.
	Instance bool
}

// namesApart reports whether a flag or a variable names the project. Call it before compose-go sets that variable.
func (o *Options) namesApart(vars *variables) bool {
	return o.Name != "" || vars.values["COMPOSE_PROJECT_NAME"] != ""
}

// names reports whether a flag, a variable or a file names the project. Call it before compose-go sets that variable.
func (o *Options) names(vars *variables, files []types.ConfigFile) bool {
	return o.namesApart(vars) || slices.ContainsFunc(files, func(f types.ConfigFile) bool {
		var top struct{ Name string }
		return yaml.Unmarshal(f.Content, &top) == nil && top.Name != ""
	})
}

// Locate is like ProjectName, and also returns the project's place.
func Locate(ctx context.Context, o Options) (string, Place) {
	place := Place{Dir: o.Dir, Named: true}
	vars := newVariables(o.Environ)
	files, err := o.readFiles(vars.values["COMPOSE_FILE"])
	if err != nil {
		return vars.values["COMPOSE_PROJECT_NAME"], place
	}
	if len(files) == 1 && isMarathon(files[0].Content) {
		r := &Result{}
		translateMarathon(r, files[0].Content, o.Name)
		return r.Project.Name, place
	}
	t := &translator{dir: filepath.Dir(files[0].Filename), vars: vars}
	if vars.readEnvFiles(o, t.dir) != nil {
		return "", place // the name may be in that file
	}
	place = Place{Dir: t.dir, Named: o.names(vars, files), Instance: o.namesApart(vars)}
	_ = containLoader(func() error { // compose-go sets the variable before it looks at the rest
		_, err := loader.LoadModelWithContext(ctx, types.ConfigDetails{WorkingDir: t.dir, ConfigFiles: files, Environment: vars.values},
			t.configure(o), func(l *loader.Options) { l.SkipValidation, l.SkipInclude, l.SkipExtends = true, true, true })
		return err
	})
	return vars.values["COMPOSE_PROJECT_NAME"], place
}

// readFiles returns the Compose files, with absolute names. fromEnv is $COMPOSE_FILE.
func (o *Options) readFiles(fromEnv string) (files []types.ConfigFile, err error) {
	names := o.Files
	if len(names) == 0 {
		names = filepath.SplitList(fromEnv)
	}
	if len(names) == 0 {
		names = defaultFiles(o.Dir)
	}
	if len(names) == 0 {
		return nil, failure.Invalid.Errorf("no compose.yaml or docker-compose.yml in %s; name a file with -f: %w", o.Dir, errs.NotFound)
	}
	for _, name := range names {
		f := types.ConfigFile{Filename: absolute(o.Dir, name)}
		if name == "-" {
			f.Content, err = readAtMost(o.Stdin, maxFileBytes)
		} else {
			f.Content, err = readFile(f.Filename, maxFileBytes)
		}
		if err == nil {
			err = checkNesting(f)
		}
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// The usual names of a Compose file and of its override file, in order of preference.
var (
	mainNames     = []string{"compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"}
	overrideNames = []string{"compose.override.yaml", "compose.override.yml", "docker-compose.override.yaml", "docker-compose.override.yml"}
)

// overrides returns Result.Override and Result.UnusedOverrides for the result of readFiles.
func (o *Options) overrides(files []types.ConfigFile, fromEnv string) (found string, unused []string) {
	if len(o.Files) == 0 && fromEnv == "" && len(files) > 1 {
		found = relativeTo(o.Dir, files[1].Filename)
	}
	if !slices.Contains(mainNames, filepath.Base(files[0].Filename)) {
		return found, nil
	}
	for _, name := range overrideNames {
		name = filepath.Join(filepath.Dir(files[0].Filename), name)
		if exists(name) && !slices.ContainsFunc(files, func(f types.ConfigFile) bool { return f.Filename == name }) {
			unused = append(unused, relativeTo(o.Dir, name))
		}
	}
	return found, unused
}

// defaultFiles returns the Compose file in dir, followed by its override file if there is one.
func defaultFiles(dir string) (names []string) {
	for _, candidates := range [][]string{mainNames, overrideNames} {
		i := slices.IndexFunc(candidates, func(name string) bool { return exists(filepath.Join(dir, name)) })
		if i < 0 {
			break
		}
		names = append(names, candidates[i])
	}
	return names
}

// load lets compose-go merge the files, and translates the result. It returns an error of compose-go that no
// note explains.
func (t *translator) load(ctx context.Context, o Options, files []types.ConfigFile) error {
	details := types.ConfigDetails{WorkingDir: t.dir, ConfigFiles: files, Environment: t.vars.values}
	configure := t.configure(o)
	model, err := t.merge(ctx, details, configure)
	if err != nil {
		// compose-go stops at the first problem. Look for all wrong values. If there are none, the problem may be an
		// unknown key, which need not hide the other problems of the file.
		variables := *loader.ToOptions(&details, []func(*loader.Options){configure}).Interpolate
		for _, f := range files {
			_ = callLoader(func() error { // err remains if it fails
				t.refuseMismatches(f.Content, variables)
				return nil
			})
		}
		if t.result.Count(Refused) > 0 {
			return nil
		}
		var lenientErr error
		if model, lenientErr = t.merge(ctx, details, configure, loader.WithSkipValidation); lenientErr != nil {
			return err
		}
	}
	for _, key := range sorted.Keys(t.project.Volumes) {
		v := t.project.Volumes[key]
		t.result.Declared = append(t.result.Declared, spec.Volume{Name: v.Name, External: bool(v.External)})
	}
	t.translate()
	t.reportKeys(model)
	if t.result.Count(Refused) > 0 {
		return nil
	}
	return err
}

// merge sets t.project, and returns the same as nested maps.
func (t *translator) merge(ctx context.Context, d types.ConfigDetails, options ...func(*loader.Options)) (model map[string]any, err error) {
	err = callLoader(func() (err error) {
		if model, err = loader.LoadModelWithContext(ctx, d, options...); err != nil {
			return err
		}
		settings := loader.ToOptions(&d, options)
		settings.Profiles = slices.Concat(settings.Profiles, profilesOf(model, t.named))
		// Loading has set COMPOSE_PROJECT_NAME. ModelToProject changes the model that it gets.
		t.project, err = loader.ModelToProject(copyModel(model).(map[string]any), settings, d)
		return err
	})
	return model, err
}

// configure returns the settings for compose-go.
func (t *translator) configure(o Options) func(*loader.Options) {
	return func(l *loader.Options) {
		l.Interpolate.Substitute = t.vars.substitute
		l.ResolvePaths = false        // a relative path means something else than an absolute one
		l.SkipConsistencyCheck = true // it stops at the first problem
		l.SkipResolveEnvironment = true
		l.SkipResolveLabels = true
		l.Profiles = o.Profiles
		if len(o.Profiles) == 0 {
			l.Profiles = strings.FieldsFunc(t.vars.values["COMPOSE_PROFILES"], func(r rune) bool { return r == ',' || r == ' ' })
		}
		name := cmp.Or(o.Name, t.vars.values["COMPOSE_PROJECT_NAME"])
		l.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(t.dir)), "default"), name != "")
	}
}

// callLoader is containLoader for a function that may validate a file.
func callLoader(f func() error) error {
	lateinit.JSONSchema()
	return containLoader(f)
}

// containLoader calls f, which uses compose-go. That library logs warnings, which become notes by other means,
// and it panics on some malformed files.
func containLoader(f func() error) (err error) {
	out := logrus.StandardLogger().Out
	logrus.SetOutput(io.Discard)
	defer logrus.SetOutput(out)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("a value has the wrong type (%v); `docker compose config` may say which", p)
		}
	}()
	return f()
}

func copyModel(v any) any {
	switch v := v.(type) {
	case map[string]any:
		c := make(map[string]any, len(v))
		for key, value := range v {
			c[key] = copyModel(value)
		}
		return c
	case []any:
		c := make([]any, len(v))
		for i, value := range v {
			c[i] = copyModel(value)
		}
		return c
	}
	return v
}

func absolute(dir, name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}

// relativeTo returns the absolute name as seen from dir.
func relativeTo(dir, name string) string {
	if rel, err := filepath.Rel(dir, name); err == nil {
		return rel
	}
	return name
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return !errors.Is(err, fs.ErrNotExist)
}

func readFile(name string, limit int) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := readAtMost(f, limit)
	if errors.Is(err, errs.Invalid) {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return data, err
}

func readAtMost(r io.Reader, limit int) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if len(data) > limit {
		return nil, fmt.Errorf("the file has more than %d KiB: %w", limit>>10, errs.Invalid)
	}
	return data, err
}
