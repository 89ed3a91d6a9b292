package compose

import (
	"cmp"
	"path"

	"github.com/compose-spec/compose-go/v2/types"

	"mezzo/api/errs"
	"mezzo/api/secrets"
	"mezzo/api/services/spec"
)

func (s *service) configs() {
	for _, use := range s.in.Configs {
		def, defined := s.project.Configs[use.Source]
		key, target := "configs."+use.Source, path.Join("/", cmp.Or(use.Target, use.Source))
		s.used[key] = true
		u := upload{key: "configs", target: target, content: def.Content, executable: use.Mode != nil && *use.Mode&0o111 != 0}
		if use.Mode != nil && *use.Mode&0o666 != 0o444 {
			s.adapt("configs.mode", "every user of the container can read %s, and none can write it", target)
		}
		switch {
		case !defined:
			s.refuse("configs", "%s is not defined; add it to the top-level configs", use.Source)
		case bool(def.External):
			s.translator.adapt(key+".external", "it is the secret %s; store it with `mezzo secret put`", def.Name)
			s.addSecretFile(target, spec.Secret{Name: def.Name})
		case def.File != "" && !exists(s.localPath(def.File)):
			s.translator.refuse(key+".file", "%s does not exist; create it", def.File)
		case def.File != "":
			u.path = s.localPath(def.File)
			s.uploads = append(s.uploads, u)
		case def.Environment != "" || s.vars.tainted[def.Content]:
			s.addVariableFile(key, target, types.FileObjectConfig(def))
		default:
			s.uploads = append(s.uploads, u)
		}
	}
}

func (s *service) secrets() {
	for _, use := range s.in.Secrets {
		def, defined := s.project.Secrets[use.Source]
		key, target := "secrets."+use.Source, cmp.Or(use.Target, use.Source)
		s.used[key] = true
		if !path.IsAbs(target) {
			target = path.Join("/run/secrets", target)
		}
		switch {
		case !defined:
			s.refuse("secrets", "%s is not defined; add it to the top-level secrets", use.Source)
		case bool(def.External):
			s.addSecretFile(target, spec.Secret{Name: def.Name})
		case def.File != "":
			value, err := readFile(s.localPath(def.File), secrets.MaxValueBytes)
			if !exists(s.localPath(def.File)) {
				s.translator.refuse(key+".file", "%s does not exist; create it, or use `external: true` and `mezzo secret put`", def.File)
			} else if err != nil {
				s.translator.refuse(key+".file", "%s", errs.Text(err))
			}
			s.addSecretFile(target, spec.Secret{Value: value})
		default:
			s.addVariableFile(key, target, types.FileObjectConfig(def))
		}
	}
}

// addVariableFile adds a secret file whose content comes from variables.
func (s *service) addVariableFile(key, target string, def types.FileObjectConfig) {
	if _, set := s.vars.values[def.Environment]; !set && def.Content == "" {
		s.translator.refuse(key+".environment", "the variable %s is not set; set it in .env or in your environment", def.Environment)
	}
	s.addSecretFile(target, spec.Secret{Value: []byte(def.Content)})
}

func (s *service) addSecretFile(target string, secret spec.Secret) {
	s.task.SecretFiles = append(s.task.SecretFiles, spec.SecretFile{Target: path.Clean(target), Secret: secret})
}
