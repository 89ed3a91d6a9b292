package doctor

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// plantSecrets gives the cluster secrets in all ways that it has, and returns them with those that it has made itself.
func (l *lab) plantSecrets() (secrets []string) {
	mezzo := fmt.Sprintf("MEZZO_MASTER=%s '%s'", l.MasterList, l.bin)
	l.Client.Sh(strings.ReplaceAll(`
		echo canary-stored | mezzo secret put db
		echo canary-password-of-olga | mezzo user add olga --access=operator --secret-stdin
		mezzo run --host-files --secret=db -e A=canary-variable -- sh -c 'echo canary-output; cat secrets/db; exit 1' canary-argument &
		mezzo run --host-files --expire=2s --uri='http://ann:canary-uri@127.0.0.1:1/file?signature=canary-query' -- true &
		wait`, "mezzo ", mezzo+" "))
	const tokenPrefix = "eyJhbGciOi"
	secrets = []string{"canary", l.Secret, base64.StdEncoding.EncodeToString([]byte("test:" + l.Secret)), tokenPrefix}
	// Tokens differ in their expiry, so those that the first master has printed need not be those with which the others joined.
	tokens := fmt.Sprint(l.Masters[0].Log(), l.MasterArgs, l.AgentArgs)
	for _, token := range regexp.MustCompile(`--join=mezzo-\S+-(\w+)`).FindAllStringSubmatch(tokens, -1) {
		secrets = append(secrets, token[1])
	}
	for _, h := range slices.Concat(l.Masters, l.Agents) {
		secrets = append(secrets, strings.TrimSpace(h.Sh("sed -n 3p "+h.WorkDir()+"/identity/node.key")))
	}
	return secrets
}

// bundle checks that a bundle has the documents of all daemons, and no secret.
func (l *lab) bundle() {
	secrets := l.plantSecrets()
	// The first master has printed the join tokens, and the first agent has logged a flag with a canary.
	m, file := l.Masters[0], filepath.Join(l.Dir, "bundle.tar.gz")
	raw := filepath.Join(l.Dir, "raw.log")
	if err := os.WriteFile(raw, []byte(m.Log()+l.a1.Log()), 0o600); err != nil {
		l.t.Fatal(err)
	}
	l.wantText(m.Log()+l.a1.Log(), "canary-executor", secrets[4], secrets[5])
	m.Spawn(l.bin, "doctor", "--bundle="+file, "--seconds=0", "master", "--",
		"--work_dir="+m.WorkDir(), "--ip="+m.IP, "--external_log_file="+raw).Wait()
	local := l.unpack(file)
	l.wantText(local["local/raw.log"], "--join=mezzo-agent-REMOVED", `executor_environment_variables="REMOVED"`)
	l.wantText(local["master-m1-"+m.IP+"_5050/goroutines.txt"], "mezzo/master")

	var files map[string]string
	l.Until("a bundle is made while a master leads", func() bool {
		l.SpawnMezzo("doctor", "--bundle="+file, "--seconds=1").Wait()
		files = l.unpack(file)
		return strings.Contains(files["report.txt"], "3 of 3 connected") && files["missing.txt"] == ""
	})
	for _, h := range slices.Concat(l.Masters, l.Agents) {
		dir := fmt.Sprintf("agent-%s-%s_5051/", h, h.IP)
		if slices.Contains(l.Masters, h) {
			dir = fmt.Sprintf("master-%s-%s_5050/", h, h.IP)
		}
		for name, want := range map[string]string{
			"log.txt": "level=", "flags.json": "work_dir", "metrics.txt": "# TYPE", "goroutines.txt": "goroutine profile",
			"heap.pprof": "inuse_space", "cpu.pprof": "nanoseconds",
		} {
			if !strings.Contains(files[dir+name], want) {
				l.t.Errorf("%s%s lacks %q: %.200q; missing: %s", dir, name, want, files[dir+name], files["missing.txt"])
			}
		}
	}
	for _, bundle := range []map[string]string{local, files} {
		for name, content := range bundle {
			for _, secret := range secrets {
				if i := strings.Index(content, secret); i >= 0 {
					l.t.Errorf("%s has the secret %s: %.300q", name, secret, content[max(0, i-150):])
				}
			}
		}
	}
	l.onlyAdmins()
}

// unpack returns the files of a bundle by name, with profiles decompressed, and removes the bundle.
func (l *lab) unpack(file string) map[string]string {
	must := func(err error) {
		l.t.Helper()
		if err != nil {
			l.t.Fatal(err)
		}
	}
	gunzip := func(data []byte) []byte {
		r, err := gzip.NewReader(bytes.NewReader(data))
		must(err)
		data, err = io.ReadAll(r)
		must(err)
		return data
	}
	data, err := os.ReadFile(file)
	must(errors.Join(err, os.Remove(file)))
	files := map[string]string{}
	for archive := tar.NewReader(bytes.NewReader(gunzip(data))); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		must(err)
		content, err := io.ReadAll(archive)
		must(err)
		if path.Ext(header.Name) == ".pprof" {
			content = gunzip(content)
		}
		_, name, _ := strings.Cut(header.Name, "/")
		files[name] = string(content)
	}
}

// onlyAdmins checks that an admin gets profiles of masters and agents, also through the relay, and an operator none.
func (l *lab) onlyAdmins() {
	olga := []string{"env", "HOME=" + l.Dir + "/olga", "XDG_CONFIG_HOME=" + l.Dir + "/olga"}
	l.Client.Sh(fmt.Sprintf("echo canary-password-of-olga | %s '%s' login --master=%s --ca_cert=%s/authority.crt olga",
		strings.Join(olga, " "), l.bin, l.MasterList, l.Dir))
	for _, c := range [][3]string{
		{l.followers()[0].IP + ":5050", "never", "mezzo/master"}, {"a1", "never", "mezzo/agent"}, {"a1", "always", "mezzo/agent"},
	} {
		command := []string{"env", "MEZZO_RELAY=" + c[1], l.bin, "admin", "profile", "goroutine", c[0], "--text", "-f", "-"}
		l.wantText(l.Client.Run(command...), c[2])
		if p := l.Client.Spawn(slices.Concat(olga, command)...); p.Wait() == 0 || !strings.Contains(p.Output(), "diagnose_machines") {
			l.t.Errorf("an operator's profile of %v: %.300s", c, p.Output())
		}
	}
	l.Until("an operator gets the checks that need no permission", func() bool {
		p := l.Client.Spawn(append(olga, l.bin, "doctor", "cluster")...)
		p.Wait()
		return regexp.MustCompile(`(?s)6 compared.*3 of 3 connected.*WARNING check.incomplete`).MatchString(p.Output())
	})
}
