package containerizer

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"mezzo/api/errs"
	"mezzo/images"
	"mezzo/internal/tenantfs"
	"mezzo/internal/tenantfs/files"
)

// Mesos fetches the URIs of a DOCKER container first, and then pulls its image with the login that it
// finds in the sandbox. mezzo normally pulls first, because the fetched files belong to a user that only
// the image can resolve. It switches to Mesos's order if that pull fails. So a public image is not marked
// as private (see images.Requester) just because a task brought a login.

// loginFiles are the places of a login in the sandbox, in the order in which Docker tries them.
var loginFiles = []string{".docker/config.json", ".dockercfg"}

// nobody is the user that has no rights on the host.
var nobody = account{User: specs.User{UID: 65534, GID: 65534}}

// pullImage returns the image and its configuration. If it had to populate the sandbox to get a login,
// fetchedAs is the owner of the new files. Otherwise it is nil.
func (c *Containerizer) pullImage(
	ctx context.Context, s *Spec, base *launchBase,
) (_ images.Image, _ *ocispec.ImageConfig, fetchedAs *account, _ error) {
	img, config, pullErr := c.ensureImage(ctx, s)
	mayBringLogin := s.Docker && s.PopulateSandbox != nil && len(s.ImageLogin) == 0
	if pullErr == nil || !mayBringLogin || ctx.Err() != nil || IsDaemonUnavailable(pullErr) || errors.Is(pullErr, errs.Exhausted) {
		return img, config, nil, pullErr
	}
	if errors.Is(pullErr, errs.Forbidden) {
		return img, config, nil, pullErr
	}
	user := hostAccount(s.User)
	if base.accounts.UnixUser != nil {
		user = base.acct
	} else if !mayRunOnHost(s.Terms.Grant, user) { // the image may still name a user that is allowed
		user = nobody
	}
	if err := reclaimFetched(s.Sandbox, user); err != nil {
		return img, nil, nil, fmt.Errorf("sandbox: %w", err)
	}
	if err := c.populate(ctx, s, user); err != nil {
		return img, nil, nil, fmt.Errorf("%w; %w", pullErr, err)
	}
	login, err := readLogin(s.Sandbox)
	if err != nil {
		return img, nil, nil, err
	}
	if len(login) == 0 {
		return img, nil, nil, pullErr
	}
	withLogin := *s
	withLogin.ImageLogin = login
	img, config, err = c.ensureImage(ctx, &withLogin)
	return img, config, &user, err
}

// hostAccount returns the host's account of a user, or nobody if the host has none.
func hostAccount(name string) account {
	if !needsLookup(name) {
		return superuser
	}
	passwd, group, _ := readAccounts("/") // a number needs neither
	acct, err := findAccount(name, passwd, group)
	if err != nil {
		return nobody
	}
	return acct
}

// readLogin returns the login in a sandbox; empty if there is none. It follows no symlink out of the
// sandbox, where the logins of the agent and of other tenants are.
func readLogin(sandbox string) ([]byte, error) {
	for _, name := range loginFiles {
		login, size, err := files.Read(files.Place{Root: sandbox, Rel: name, Virtual: name}, 0, files.MaxRead)
		switch {
		case errors.Is(err, errs.NotFound):
			continue
		case err != nil:
			return nil, fmt.Errorf("the fetched credentials for the registry: %w", err)
		case size > files.MaxRead:
			return nil, invalid("the fetched credentials for the registry: %s must have at most %d bytes", name, files.MaxRead)
		}
		return login, nil
	}
	return nil, nil
}

// reclaimFetched gives the files of the sandbox's owner to a user. An earlier attempt of the launch may
// have given them to the image's user, and they are now fetched again.
func reclaimFetched(sandbox string, to account) error {
	var st syscall.Stat_t
	if err := syscall.Stat(sandbox, &st); err != nil {
		return err
	}
	return chownFetched(sandbox, account{User: specs.User{UID: st.Uid, GID: st.Gid}}, to)
}

// chownFetched gives the files that one user owns in a new sandbox to another user.
func chownFetched(sandbox string, from, to account) error {
	if from.UID == to.UID && from.GID == to.GID {
		return nil
	}
	return tenantfs.Walk(context.Background(), sandbox, func(e *tenantfs.Entry) error {
		if e.Stat.Uid != from.UID {
			return nil
		}
		return e.Chown(int(to.UID), int(to.GID))
	})
}
