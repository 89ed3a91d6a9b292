package images

import (
	"bytes"
	"fmt"

	dockerconfig "github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/credentials"
	"github.com/docker/cli/cli/config/types"

	"mezzo/internal/errs"
)

// Login is the text of a docker client's config.json that a task brings for its image. If it is empty, the
// agent's own credentials apply.
//
// Other tenants must not get an image only because it is on this machine already. So an image that was pulled
// with a Login has the label labelPrivate, and the registry is asked again each time that somebody wants it.
type Login []byte

const labelPrivate = "mezzo/private"

// labels returns the labels of an image that is pulled with l.
func (l Login) labels() map[string]string {
	if len(l) == 0 {
		return nil
	}
	return map[string]string{labelPrivate: "true"}
}

// lookup returns a function that finds the credentials for a registry in l. It ignores credential helpers: they
// are programs, and would run as root.
//
// Errors: errs.Invalid, without any part of l.
func (l Login) lookup() (func(host string) (types.AuthConfig, error), error) {
	cf, err := dockerconfig.LoadFromReader(bytes.NewReader(l))
	if err != nil || len(cf.AuthConfigs) == 0 {
		const example = `{"auths": {"REGISTRY": {"username": "…", "password": "…"}}}`
		return nil, fmt.Errorf("the secret for the registry must look like %s: %w", example, errs.Invalid)
	}
	return credentials.NewFileStore(cf).Get, nil
}
