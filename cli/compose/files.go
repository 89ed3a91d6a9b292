package compose

import (
	"cmp"
	"io/fs"
	"path"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/errs"
	"mezzo/api/mesos/labels"
	"mezzo/api/mesos/secrets"
	"mezzo/api/mezzo/services/spec"
)

func (s *service) configs() {
	for _, use := range s.in.Configs {
		def, defined := s.project.Configs[use.Source]
		key, target := "configs."+use.Source, path.Join("/", cmp.Or(use.Target, use.Source))
		s.used[key] = true
		u := upload{key: "configs", target: target, content: def.Content}
		file := spec.SecretFile{Target: target, Access: s.access("configs", types.FileReferenceConfig(use))}
		switch {
		case !defined:
			s.refuse("configs", "%s is not defined; add it to the top-level configs", use.Source)
		case bool(def.External):
			s.translator.adapt(key+".external", "it is the secret %s; store it with `mezzo secret put`", def.Name)
			s.addSecretFile(file, spec.Secret{Name: def.Name})
		case def.File != "" && !exists(s.localPath(def.File)):
			s.translator.refuse(key+".file", "%s does not exist; create it", def.File)
		case def.File != "":
			u.path = s.localPath(def.File)
			s.addConfig(u, file)
		case def.Environment != "" || s.vars.tainted[def.Content]:
			s.addVariableFile(key, file, types.FileObjectConfig(def))
		default:
			s.addConfig(u, file)
		}
	}
}

// addConfig mounts a config. Tasks share an upload, which belongs to root and which all users can read. So a config
// with an owner or with another mode becomes a file in memory, like a secret.
func (s *service) addConfig(u upload, file spec.SecretFile) {
	a := file.Access
	if a.Mode != nil {
		u.mode = fs.FileMode(*a.Mode)&0o755 | 0o444
	}
	if a.UID == nil && a.GID == nil && (a.Mode == nil || *a.Mode == uint32(u.mode)) {
		s.uploads = append(s.uploads, u)
		return
	}
	content, err := []byte(u.content), error(nil)
	if u.path != "" {
		content, err = readFile(u.path, secrets.MaxValueBytes)
	}
	if err != nil || len(content) > secrets.MaxValueBytes {
		const why = "only a file of up to %d KiB gets its uid, gid and mode, so %s belongs to root, and all users can read it"
		if a.Mode != nil && *a.Mode&0o004 == 0 {
			s.refuse("configs", why+"; remove mode if that is fine", secrets.MaxValueBytes>>10, u.target)
		} else {
			s.adapt("configs", why, secrets.MaxValueBytes>>10, u.target)
		}
		s.uploads = append(s.uploads, u)
		return
	}
	s.addSecretFile(file, spec.Secret{Value: content})
}

// access translates the uid, gid and mode of a secret or config.
func (s *service) access(key string, use types.FileReferenceConfig) (a labels.FileAccess) {
	id := func(field, text string) *uint32 {
		if text == "" {
			return nil
		}
		n, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			s.refuse(key+"."+field, "%.30q is not a number; `id NAME` in the image prints it", text)
		}
		return new(uint32(n))
	}
	a.UID = id("uid", use.UID)
	a.GID = id("gid", use.GID)
	if m := use.Mode; m != nil && (*m < 0 || *m > 0o777) {
		s.refuse(key+".mode", "%#o is not a mode of at most 0777; write it with a leading zero, such as 0440", int64(*m))
	} else if m != nil {
		a.Mode = new(uint32(*m))
	}
	return a
}

func (s *service) secrets() {
	for _, use := range s.in.Secrets {
		def, defined := s.project.Secrets[use.Source]
		key, target := "secrets."+use.Source, cmp.Or(use.Target, use.Source)
		s.used[key] = true
		if !path.IsAbs(target) {
			target = path.Join("/run/secrets", target)
		}
		file := spec.SecretFile{Target: path.Clean(target), Access: s.access("secrets", types.FileReferenceConfig(use))}
		switch {
		case !defined:
			s.refuse("secrets", "%s is not defined; add it to the top-level secrets", use.Source)
		case bool(def.External):
			s.addSecretFile(file, spec.Secret{Name: def.Name})
		case def.File != "":
			value, err := readFile(s.localPath(def.File), secrets.MaxValueBytes)
			if !exists(s.localPath(def.File)) {
				s.translator.refuse(key+".file", "%s does not exist; create it, or use `external: true` and `mezzo secret put`", def.File)
			} else if err != nil {
				s.translator.refuse(key+".file", "%s", errs.Text(err))
			}
			s.addSecretFile(file, spec.Secret{Value: value})
		default:
			s.addVariableFile(key, file, types.FileObjectConfig(def))
		}
	}
}

// addVariableFile adds a secret file whose content comes from variables.
func (s *service) addVariableFile(key string, file spec.SecretFile, def types.FileObjectConfig) {
	s.vars.wanted = true
	if _, set := s.vars.values[def.Environment]; !set && def.Content == "" {
		s.vars.lacking = true
		s.translator.refuse(key+".environment", "the variable %s is not set; %s", def.Environment, s.vars.advice())
	}
	s.addSecretFile(file, s.secret("secret_files."+file.Target, def.Content, def.Environment+"="+def.Content))
}

func (s *service) addSecretFile(file spec.SecretFile, secret spec.Secret) {
	file.Secret = secret
	s.task.SecretFiles = append(s.task.SecretFiles, file)
}
