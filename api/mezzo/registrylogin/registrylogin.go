// Package registrylogin names the secrets with a team's logins for image registries. A team has at most one for each registry.
// `mezzo image registry login` stores it, and the scheduler gives it to each task whose image is there, unless the task names another.
// Its value has the format of Docker's config.json.
//
//mezzo:pure package
package registrylogin

import (
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"mezzo/api/errs"
	"mezzo/api/mesos/secrets"
)

const (
	// prefix begins the names of these secrets. The registry follows, with "_" for the colon before its port.
	prefix = "registry-login."
	// DockerHub is the registry of an image whose name has none.
	DockerHub = "docker.io"
	// DockerHubKey is its key in config.json.
	DockerHubKey = "https://index.docker.io/v1/"
)

// SecretName returns the name of the secret with the login for a registry, such as "ghcr.io" or "10.0.0.5:5000".
func SecretName(registry string) string { return prefix + strings.ReplaceAll(registry, ":", "_") }

// OfSecret returns the registry whose login a secret has, or "" for any other secret.
func OfSecret(name string) string {
	rest, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return ""
	}
	return strings.ReplaceAll(rest, "_", ":")
}

// OfImage returns the registry of an image, or "" for an upload, an archive or an invalid name.
func OfImage(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return ""
	}
	return reference.Domain(named)
}

// Parse returns the registry that a user or a key of config.json names. It drops a scheme and a path, as Docker does.
//
// Errors: errs.Invalid.
func Parse(text string) (string, error) {
	host, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(text, "https://"), "http://"), "/")
	if host == "index.docker.io" || host == "registry-1.docker.io" {
		host = DockerHub
	}
	if OfImage(host+"/image") != host || secrets.CheckName(SecretName(host)) != nil || host == "" {
		return "", fmt.Errorf("%.200q is not a registry; name its host as in the image, such as ghcr.io, 10.0.0.5:5000 or %s: %w",
			text, DockerHub, errs.Invalid)
	}
	return host, nil
}

// ConfigKey returns the key of a registry in config.json.
func ConfigKey(registry string) string {
	if registry == DockerHub {
		return DockerHubKey
	}
	return registry
}
