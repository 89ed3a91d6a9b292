package ociruntime

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mezzo/api/errs"
	"mezzo/containerizer/apparmor"
)

// The outputs of --version in this file have the form of Debian's packages.
const allFeatures = "\ncommit: f8a096b\nspec: 1.0.0\n+SYSTEMD +SELINUX +APPARMOR +CAP +SECCOMP +EBPF +YAJL\n"

func TestFitness(t *testing.T) {
	without := func(feature string) string { return "crun version 1.27" + strings.Replace(allFeatures, feature, "", 1) }
	for _, tt := range []struct {
		version string
		cgroups cgroups
		want    string // part of the error; empty if the runtime is fit
	}{
		{"runc version 1.1.5+ds1\nspec: 1.0.2-dev\n", cgroups{split: true}, ""},
		{"crun version 1.8.1" + allFeatures, cgroups{unified: true}, ""},
		{"crun version 1.7.2" + allFeatures, cgroups{unified: true}, "install 1.8 or later"},
		{"crun version 1.27" + allFeatures, cgroups{split: true}, "systemd.unified_cgroup_hierarchy=1"},
		{without("+SECCOMP"), cgroups{}, "without seccomp"},
		{without("+CAP"), cgroups{}, "without libcap"},
		{without("+EBPF"), cgroups{unified: true}, "without eBPF"},
		{without("+EBPF"), cgroups{}, ""}, // cgroups v1 limit devices without it
	} {
		r, ok := parse(tt.version)
		err := r.check(tt.cgroups)
		if !ok || (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q with %+v: parsed %v, %v; want %q", tt.version, tt.cgroups, ok, err, tt.want)
		}
	}
}

func TestKnownProblems(t *testing.T) {
	for version, want := range map[string]string{
		"runc version 1.0.3": "hole users", "runc version 1.1.5+ds1": "hole", "runc version 1.2.7": "hole", "runc version 1.2.8": "",
		"runc version 1.3.2": "hole", "runc version 1.3.3": "", "runc version 1.4.0-rc.3": "", "runc version v2.0.0": "",
		"runc version unknown": "", "crun version 1.8.7": "hole submounts", "crun version 1.9": "hole",
		"crun version 1.27.1.0.3-1a2b": "hole", "crun version 1.28": "",
	} {
		r, _ := parse(version)
		var got []string
		if r.Warning() != "" {
			got = append(got, "hole")
		}
		if r.CheckUserNamespaces() != nil {
			got = append(got, "users")
		}
		if r.DropsSubmounts() {
			got = append(got, "submounts")
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has the problems %q, want %q", version, got, want)
		}
	}
}

// TestChoose checks that the default is crun only if that is known to be safe. Debian 12 has 1.8.1, and Debian 13 has 1.21.
func TestChoose(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if got := Choose(t.Context(), Auto); got != Runc {
		t.Errorf("without crun, got %s", got)
	}
	whereFit := Crun
	if readCgroups("/sys/fs/cgroup").split {
		whereFit = Runc
	}
	for version, want := range map[string]string{
		"1.8.1" + allFeatures: Runc, "1.21" + allFeatures: Runc, "1.27.1" + allFeatures: Runc, "UNKNOWN" + allFeatures: Runc,
		"1.28\n+CAP +EBPF": Runc, "1.28" + allFeatures: whereFit, "2.0" + allFeatures: whereFit,
	} {
		if err := os.WriteFile(filepath.Join(dir, Crun), []byte("#!/bin/sh\necho 'crun version "+version+"'"), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := Choose(t.Context(), Auto); got != want {
			t.Errorf("with crun %q, got %s, want %s", version, got, want)
		}
		if got := Choose(t.Context(), Runc); got != Runc {
			t.Errorf("with crun %q, the setting runc became %s", version, got)
		}
	}
}

// TestAutoAvoidsStackedProfile checks that the default is never a crun that would pass its AppArmor profile on to tasks.
func TestAutoAvoidsStackedProfile(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	packaged, link, static := dir+"/packaged", dir+"/link", dir+"/static"
	loaded := dir + "/with/policy/profiles/crun.7"
	if err := errors.Join(
		os.WriteFile(packaged, nil, 0o700), os.Symlink(packaged, link), os.WriteFile(static, nil, 0o700),
		os.MkdirAll(loaded, 0o700), os.WriteFile(loaded+"/name", []byte("crun\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, path, kernel string
		want               bool
	}{
		{"the distribution's crun", packaged, "with", false},
		{"a link to it, as /bin/crun is", link, "with", false},
		{"a crun at another path", static, "with", true},
		{"a kernel without the profile", packaged, "without", true},
	} {
		r := Runtime{Name: Crun, Version: "1.28", Path: tt.path}
		profile := CrunProfile{Kernel: apparmor.Kernel(filepath.Join(dir, tt.kernel)), Program: packaged}
		if got := r.isSafeCrun(profile); got != tt.want {
			t.Errorf("%s: auto chooses it: %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestFind(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for name, script := range map[string]string{
		"runc": "echo runc version 1.4.0", "runsc": "echo runsc version release-20260101.0", "broken": "echo no libyajl >&2; exit 127",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for program, wantPath := range map[string]string{"runc": "", dir + "/runc": dir + "/runc"} {
		if r, err := Find(t.Context(), program); err != nil || r.Name != Runc || r.Version != "1.4.0" || r.Path != wantPath {
			t.Errorf("Find(%s) = %+v, %v; want runc 1.4.0 with the path %q", program, r, err, wantPath)
		}
	}
	for _, tt := range []struct {
		program, text string
		class         error
	}{
		{"crun", "apt install", errs.NotFound},
		{"runsc", "neither runc nor crun", errs.Unsupported},
		{"broken", "no libyajl", errs.Unsupported},
	} {
		if _, err := Find(t.Context(), tt.program); !errors.Is(err, tt.class) || !strings.Contains(err.Error(), tt.text) {
			t.Errorf("Find(%s): %v; want %q and class %v", tt.program, err, tt.text, tt.class)
		}
	}
}

// TestFindOrRecall breaks a runtime that has worked.
func TestFindOrRecall(t *testing.T) {
	dir := t.TempDir()
	program, file := filepath.Join(dir, "runc"), filepath.Join(dir, "runtime.json")
	find := func(program, script string) (r Runtime, broken, err error) {
		if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
		return FindOrRecall(t.Context(), program, program, file)
	}
	if _, _, err := find(program, "exit 1"); err == nil {
		t.Error("a runtime that has never worked was accepted")
	}
	want, _, _ := find(program, "echo runc version 1.4.0; echo +SECCOMP")
	if got, broken, err := find(program, "exit 1"); err != nil || broken == nil || fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
		t.Errorf("got %+v, %v, %v; want %+v as broken", got, broken, err, want)
	}
	if _, _, err := find(program, "echo runsc version 1"); err == nil {
		t.Error("another kind of runtime passes for the saved one")
	}
	if _, _, err := find(program+"2", "exit 1"); err == nil {
		t.Error("another program passes for the saved one")
	}
}

// TestRecallAfterAuto has a saved runtime that Choose no longer returns.
func TestRecallAfterAuto(t *testing.T) {
	dir := t.TempDir()
	saved, next, file := filepath.Join(dir, "saved"), filepath.Join(dir, "next"), filepath.Join(dir, "runtime.json")
	write := func(program, script string) {
		if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	write(saved, "echo runc version 1.4.0")
	if _, _, err := FindOrRecall(t.Context(), Auto, saved, file); err != nil {
		t.Fatal(err)
	}
	write(saved, "exit 1")
	if r, broken, err := FindOrRecall(t.Context(), Auto, next, file); err != nil || broken == nil || r.Path != saved {
		t.Errorf("the only runtime is broken: got %+v, %v, %v", r, broken, err)
	}
	write(next, "exit 1")
	if err := os.Remove(saved); err != nil {
		t.Fatal(err)
	}
	if r, _, err := FindOrRecall(t.Context(), Auto, next, file); err == nil {
		t.Errorf("got %+v, which is no longer installed", r)
	}
}
