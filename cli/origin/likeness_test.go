package origin

import (
	"testing"

	"mezzo/api/mezzo/services/spec"
)

// TestJudgeSpecs covers files that have the name, the services and the images of a deployed project.
func TestJudgeSpecs(t *testing.T) {
	db := func(name, password string) spec.Service {
		return spec.Service{Name: "db", Task: spec.Task{
			Env:    []spec.Variable{{Name: "DB", Value: name}, {Name: "PASSWORD", Secret: &spec.Secret{Value: []byte(password)}}},
			Mounts: []spec.Mount{{Kind: spec.VolumeMount, Source: "data", Target: "/data"}},
		}}
	}
	web := func(command string) spec.Service {
		return spec.Service{Name: "web", Task: spec.Task{Command: []string{command}}}
	}
	type all = []spec.Service
	for name, c := range map[string]struct {
		inFile, deployed all
		asks             bool
	}{
		"a copy with another password": {all{db("crm", "dev"), web("crm")}, all{db("crm", ""), web("crm")}, false},
		"a copy with an edit":          {all{db("crm", ""), web("crm2")}, all{db("crm", ""), web("crm")}, false},
		"only a tool":                  {all{web("report")}, nil, false},
		"another database":             {all{db("wiki", ""), web("serve")}, all{db("crm", ""), web("serve")}, true},
		"nothing in common":            {all{web("wiki")}, all{web("crm")}, true},
	} {
		if why := judgeSpecs(&spec.Project{Services: c.inFile}, c.deployed); (why != "") != c.asks {
			t.Errorf("%s: got the doubt %q, want one: %t", name, why, c.asks)
		}
	}
}
