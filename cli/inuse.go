package cli

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"mezzo/api/services"
	"mezzo/api/services/spec"
	"mezzo/api/uploads"
	"mezzo/client"
	"mezzo/client/push"
)

// addForceFlag adds --force to a command that calls checkUnused.
func addForceFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("force", false, "remove it although a service needs it to start new tasks")
}

// checkUnused returns an error that names the team's services whose current version needs the item to be removed, as the callback
// reports. After the removal, these services would look healthy until a replica has to be replaced.
func checkUnused(ctx context.Context, op *operator, needs func(*spec.Task) bool) error {
	status, err := op.services().Status(ctx, services.Scope{})
	if code := client.StatusOf(err); code >= http.StatusBadRequest && code < http.StatusInternalServerError {
		return nil // The caller has no team, or may not see its services. The removal reports its own refusal.
	} else if err != nil {
		return err
	}
	var users []string
	for _, p := range status.Projects {
		for _, s := range p.Services {
			all, err := op.services().Versions(ctx, services.Scope{Team: p.Team, Project: p.Name, Service: s.Name})
			if isNotFound(err) { // it was just removed
				continue
			} else if err != nil {
				return err
			}
			if slices.ContainsFunc(all.Versions, func(v services.Version) bool { return v.Current && needs(&v.Spec.Task) }) {
				users = append(users, p.Name+"/"+s.Name)
			}
		}
	}
	if len(users) > 0 {
		return fmt.Errorf("%.500s could start no new tasks without it; change or remove each of these services first, or add --force",
			strings.Join(users, ", "))
	}
	return nil
}

// checkSecretUnused is checkUnused for a stored secret.
func checkSecretUnused(ctx context.Context, op *operator, name string) error {
	return checkUnused(ctx, op, func(t *spec.Task) bool {
		return t.Image.PullSecret == name ||
			slices.ContainsFunc(t.Env, func(v spec.Variable) bool { return v.Secret != nil && v.Secret.Name == name }) ||
			slices.ContainsFunc(t.SecretFiles, func(f spec.SecretFile) bool { return f.Secret.Name == name })
	})
}

// checkTagsUnused is checkUnused for the tags that the removal of img deletes. A service that names a digest needs no tag.
func checkTagsUnused(ctx context.Context, op *operator, c *push.Client, img uploads.Image) error {
	return checkUnused(ctx, op, func(t *spec.Task) bool {
		used, err := uploads.ParseImage(t.Image.Name)
		if err != nil || !uploads.IsImage(t.Image.Name) || t.Image.Digest != "" || used.Digest != "" || used.Name != img.Name {
			return false
		}
		if img.Digest == "" {
			return used.Tag == img.Tag
		}
		list, err := c.List(ctx)
		return err != nil || slices.ContainsFunc(list.Uploads, func(u uploads.Upload) bool {
			return u.Name == used.Name && u.Tag == used.Tag && u.Digest == img.Digest
		})
	})
}
