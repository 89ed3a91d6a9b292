package services

import (
	"errors"
	"fmt"
	"testing"

	"mezzo/api/errs"
	v1 "mezzo/api/mesos/v1"
	api "mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/client/mesoshttp"
	"mezzo/internal/testenv"
	"mezzo/test/native"
)

// TestRolesShareThePrincipalsMemory tries to fill the leader's memory with roles, and with copies of versions.
func TestRolesShareThePrincipalsMemory(t *testing.T) {
	t.Parallel()
	m := native.StartMaster(t, "127.0.0.1", `{"principal": "eve", "secret": "s", "access": "framework"}`)
	eve := servicesAt(m.Addr, mesoshttp.NewHTTP(nil, &v1.Credential{Principal: new("eve"), Secret: new("s")}))
	testenv.Until(t, "the services are loaded", func() bool {
		_, err := eve.Status(t.Context(), api.Scope{})
		return err == nil
	})
	s := script("s", "x", "")
	s.Autoscale = &spec.Autoscale{Min: 1, Max: spec.MaxReplicas} // The maximum counts, although only one replica gets a slot.
	submit := func(i int) error {
		project := spec.Project{Name: fmt.Sprint("p", i), Services: []spec.Service{s}}
		_, err := eve.Submit(t.Context(), &api.Submission{Role: fmt.Sprint("eve/", i), Project: project})
		return err
	}
	var err error
	for i := 0; i < 10 && err == nil; i++ {
		err = submit(i)
	}
	if !errors.Is(err, errs.Exhausted) {
		t.Errorf("a million replicas: got %v", err)
	}
	if _, err := eve.Do(t.Context(), api.Command{Scope: api.Scope{Project: "p0"}, Verb: api.Restart}); !errors.Is(err, errs.Exhausted) {
		t.Errorf("a restart, which copies the version: got %v", err)
	}
	if _, err := eve.Do(t.Context(), api.Command{Scope: api.Scope{Project: "p0"}, Verb: api.Down}); err != nil {
		t.Fatal(err)
	}
	if err := submit(10); err != nil {
		t.Errorf("after down: %v", err)
	}
}
