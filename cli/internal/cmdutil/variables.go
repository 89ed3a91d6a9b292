package cmdutil

import (
	"context"
	"errors"
	"fmt"

	"mezzo/api/errs"
	"mezzo/api/mesos/v1/master"
	"mezzo/api/mezzo/services/spec"
	"mezzo/cli/compose"
)

// Variables returns the secrets that hold the variables of a project of the command's team, by the names of the variables.
func (o *Operator) Variables(ctx context.Context, project string) (map[string]*master.Response_GetSecrets_Secret, error) {
	owner, err := o.Owner(ctx)
	if err != nil {
		return nil, SuspectServer(err)
	}
	resp, err := o.Get(ctx, master.Call_GET_SECRETS)
	if err != nil {
		return nil, fmt.Errorf("list the variables of project %s: %w", project, err)
	}
	found := map[string]*master.Response_GetSecrets_Secret{}
	for _, s := range resp.GetGetSecrets().GetSecrets() {
		if of, name, ok := spec.ParseVariableSecret(s.GetName()); ok && of == project && s.GetPrincipal() == owner {
			found[name] = s
		}
	}
	return found, nil
}

// StoredVariables implements compose.Options.Stored. A user who may not list secrets gets no variables, and the leader
// refuses that user's submission if the project has some.
func (o *Operator) StoredVariables(ctx context.Context, project string) (map[string]compose.StoredVariable, error) {
	all, err := o.Variables(ctx, project)
	if errors.Is(err, errs.Forbidden) {
		return nil, nil
	}
	stored := map[string]compose.StoredVariable{}
	for name, s := range all {
		stored[name] = compose.StoredVariable{Empty: s.GetBytes() == 0, Plain: s.PlainValue != nil, Value: string(s.PlainValue)}
	}
	return stored, err
}

// LoadProject is compose.Load with the variables that the cluster holds for the project.
func (o *Operator) LoadProject(ctx context.Context, load compose.Options) (*compose.Result, error) {
	load.Stored = func(project string) (map[string]compose.StoredVariable, error) {
		return o.StoredVariables(ctx, project)
	}
	load.IsKey = o.Client.KeyTest(ctx)
	return compose.Load(ctx, load)
}
