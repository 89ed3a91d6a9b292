package origin

import (
	"testing"

	"mezzo/api/mezzo/services"
)

// TestJudgeServices covers the directories about which Git can't decide.
func TestJudgeServices(t *testing.T) {
	type programs = map[string]string
	running := []services.Project{{Services: []services.Service{{Name: "db", Image: "docker.io/postgres:17"}, {Name: "crm", Image: "crm"}}}}
	crm := servicesOf("backend", running, nil)
	removed := servicesOf("backend", nil, []services.Volume{{Claims: []services.VolumeClaim{{Project: "backend", Service: "db"}}}})
	copied, wiki, named := programs{"db": "postgres", "crm": ""}, programs{"db": "postgres", "wiki": ""}, directory{named: true}
	for name, c := range map[string]struct {
		here                 directory
		inFile, deployed     programs
		isClone, isOwn, asks bool
	}{
		"a stranger with the same database":  {inFile: wiki, deployed: crm, asks: true},
		"that stranger, with a name":         {here: named, inFile: wiki, deployed: crm, asks: true},
		"that stranger, in a shared account": {here: named, inFile: wiki, deployed: crm, isOwn: true, asks: true},
		"a stranger with the same services":  {inFile: copied, deployed: crm, asks: true},
		"a stranger after a removal":         {inFile: wiki, deployed: removed, asks: true},
		"another database":                   {here: named, inFile: programs{"db": "mysql", "crm": ""}, deployed: crm, asks: true},
		"a colleague's copy with a name":     {here: named, inFile: copied, deployed: crm},
		"that copy after a removal":          {here: named, inFile: copied, deployed: removed},
		"a shallow clone":                    {inFile: copied, deployed: crm, isClone: true},
		"the user's own copy":                {inFile: copied, deployed: crm, isOwn: true},
		"that copy deletes data":             {here: directory{deletes: true}, inFile: copied, deployed: crm, isOwn: true, asks: true},
		"a pipeline drops a service":         {here: named, inFile: programs{"db": "postgres"}, deployed: crm, isOwn: true},
		"a stranger with only a database":    {here: named, inFile: programs{"db": "postgres"}, deployed: crm, asks: true},
	} {
		if why := c.here.judgeServices(c.inFile, c.deployed, c.isClone, c.isOwn); (why != "") != c.asks {
			t.Errorf("%s: got the doubt %q, want one: %t", name, why, c.asks)
		}
	}
}
