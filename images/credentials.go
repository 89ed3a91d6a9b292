package images

import (
	"bytes"
	"fmt"

	dockerconfig "github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"

	"mezzo/api/errs"
)

// Credentials holds the registry credentials that a task supplies for its image, in the format of
// Docker's config.json or of the older .dockercfg. If it is empty, the agent's own credentials apply.
type Credentials []byte

// lookup returns a function that finds the credentials for a registry in c. It ignores credential
// helpers, because they would let a task choose a program for the agent to run as root.
//
// Errors: errs.Invalid. The message never quotes c, which is secret.
func (c Credentials) lookup() (func(host string) (types.AuthConfig, error), error) {
	cf, err := dockerconfig.LoadFromReader(bytes.NewReader(c))
	if err == nil && len(cf.AuthConfigs) == 0 && len(cf.CredentialHelpers) == 0 { // .dockercfg is only the value of "auths"
		cf, err = dockerconfig.LoadFromReader(bytes.NewReader(fmt.Appendf(nil, `{"auths": %s}`, c)))
	}
	if err != nil || len(cf.AuthConfigs) == 0 {
		const example = `{"auths": {"REGISTRY": {"username": "…", "password": "…"}}}`
		return nil, fmt.Errorf("the credentials for the registry must look like %s; credential helpers are never run: %w", example, errs.Invalid)
	}
	return credentials.NewFileStore(cf).Get, nil
}
