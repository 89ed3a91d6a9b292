package containerizer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"mezzo/containerizer/logger"
	"mezzo/images"
	"mezzo/internal/errs"
	"mezzo/isolator"
)

// undoTimeout is the longest time for removing a container after a failed launch, or after the
// caller of Destroy has gone.
const undoTimeout = time.Minute

// errOvertaken is the error of a Launch that a Destroy has ended.
var errOvertaken = fmt.Errorf("it was destroyed meanwhile: %w", errs.Conflict)

// errUncertain is in the error of a Launch that lost containerd during the start.
var errUncertain = errors.New("whether it started will be known when it is launched again")

// Launch starts a container and returns once its process runs. If it fails, it removes everything
// that it made, with one exception: if containerd becomes unreachable during the start, it is not
// known whether the process runs. The container then stays, and the next Launch or Recover finds
// out.
//
// Launch may be repeated with the same Spec, for instance after a crash of the agent. A container
// that runs is left alone, and Launch returns it. One that was never started is made again.
//
// Errors: they name the container. Their classes are errs.Invalid (the Spec, or something in the
// image), errs.NotFound (image, command or sandbox), errs.Exists (the ID belongs to a container
// with another Spec, or, with ErrEnded, to one that has ended), errs.Conflict (another Launch is
// under way, or the container was destroyed meanwhile), and those of images.Store.Ensure.
func (c *Containerizer) Launch(ctx context.Context, s Spec) (Launched, error) {
	l, err := c.launchInTurn(ctx, &s)
	if err != nil {
		return Launched{}, fmt.Errorf("launch container %s: %w", s.ID, err)
	}
	return l, nil
}

// launchInTurn does the work of Launch once no other call changes the container.
func (c *Containerizer) launchInTurn(ctx context.Context, s *Spec) (l Launched, err error) {
	if err := s.validate(c.hidden); err != nil {
		return Launched{}, err
	}
	t := c.turns.enter(s.ID)
	defer c.turns.leave(s.ID, t)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if err := c.turns.launching(t, cancel); err != nil {
		return Launched{}, err
	}
	defer c.turns.launched(t)
	release, err := t.take(ctx)
	if err != nil {
		return Launched{}, err
	}
	defer release()
	c.turns.ended(t, nil)

	l, fresh, err := c.relaunch(ctx, s)
	if err != nil || !fresh {
		return l, err
	}
	if l, err = c.launch(ctx, s); err == nil || errors.Is(err, errUncertain) && ctx.Err() == nil {
		return l, err
	}
	if cause := context.Cause(ctx); errors.Is(cause, errOvertaken) {
		err = cause
	}
	undo, done := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer done()
	return Launched{}, errors.Join(err, c.remove(undo, s.ID, nil))
}

// relaunch finds out what an earlier Launch with this ID has left. fresh is true if the container
// is still to be launched; relaunch has then removed what was there.
func (c *Containerizer) relaunch(ctx context.Context, s *Spec) (l Launched, fresh bool, err error) {
	rec, err := c.engine.find(ctx, s.ID)
	m, markErr := c.marks.of(s.ID)
	if err == nil && markErr == nil && rec.labels[labelSpec] == s.digest() {
		rec, err = c.settle(ctx, rec, m)
	}
	switch {
	case markErr != nil:
		return Launched{}, false, markErr
	case errors.Is(err, errs.NotFound):
		return Launched{}, true, nil
	case err != nil:
		return Launched{}, false, err
	case rec.labels[labelSpec] != s.digest():
		return Launched{}, false, fmt.Errorf("the ID belongs to another container, choose a new one: %w", errs.Exists)
	case rec.state == running:
		c.noteStarted(s.ID)
		return Launched{PID: rec.pid, ImageDigest: rec.labels[labelImage]}, false, nil
	case m.asked && rec.state != created:
		return Launched{}, false, ErrEnded
	}
	return Launched{}, true, c.remove(ctx, s.ID, nil) // the command never began
}

// settleTimeout is the longest time that settle may take.
const settleTimeout = 10 * time.Second

// settle determines whether a container's command has begun, if a start was asked for but not seen to
// succeed. It returns the container's record. The state in it is created only if the command has not begun
// and never will.
func (c *Containerizer) settle(ctx context.Context, rec record, m mark) (record, error) {
	if !m.asked || m.done || rec.state != created && rec.state != running {
		return rec, nil
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	halted, err := c.engine.halt(ctx, rec, m.waiting)
	if err != nil {
		return rec, fmt.Errorf("find out whether it has started: %w", err)
	}
	if halted {
		// Remove the mark before the process is killed: with a mark, its end would be taken for the command's.
		rec.state = created
		return rec, c.marks.remove(rec.id)
	}
	return c.engine.find(ctx, rec.id)
}

// launch makes and starts a container that does not exist yet. After an error, the caller removes what is
// there.
//
// The order matters. The user is known only with the image, and owns the volumes and the sandbox. Sources of
// mounts are opened before Fill downloads files into the sandbox, so that a task can't exchange them
// meanwhile.
func (c *Containerizer) launch(ctx context.Context, s *Spec) (Launched, error) {
	img, config, err := c.ensureImage(ctx, s)
	if err != nil {
		return Launched{}, err
	}
	root, err := c.engine.prepare(ctx, s.ID, img)
	if err != nil {
		return Launched{}, err
	}
	acct, err := c.account(ctx, s, config, root)
	if err != nil {
		return Launched{}, err
	}
	if err := makeVolumes(ctx, s, root, acct); err != nil {
		return Launched{}, err
	}
	written, err := c.cfg.secretFiles(s.ID).writeSecrets(s)
	if err != nil {
		return Launched{}, err
	}
	defer c.releaseSecrets(s.ID)
	real, opened, err := openSources(written, c.hidden)
	if err != nil {
		return Launched{}, err
	}
	defer func() { opened.close() }()
	users, opened, err := c.mapUsers(s, acct, root, opened)
	if err != nil {
		return Launched{}, err
	}
	defer users.close()
	from := c.cfg.pins(s.ID)
	spec, err := newSpec(c.context(ctx), real, opened, from, config, acct, c.hidden)
	if err != nil {
		return Launched{}, err
	}
	spec.Root = root.root()
	if err := c.applySettings(c.context(ctx), s, spec); err != nil {
		return Launched{}, err
	}
	c.coverSandboxes(s, spec)
	if err := users.enter(spec, s, from); err != nil {
		return Launched{}, err
	}
	if err := ownSandbox(s, opened, acct); err != nil {
		return Launched{}, err
	}
	if s.Fill != nil {
		if err := s.Fill(ctx, acct.UID, acct.GID); err != nil {
			return Launched{}, err
		}
	}
	inner := isolator.Container{
		ID: s.ID, Limits: s.Limits, Capabilities: s.Capabilities, Dropped: s.Dropped,
		Privileged: s.Privileged, Seccomp: s.Seccomp, Unconfined: s.Unconfined, Group: s.Group, Within: s.Within,
	}
	if err := c.isolators.Prepare(ctx, inner, spec); err != nil {
		return Launched{}, err
	}
	labels, err := c.labels(s, inner, img)
	if err != nil {
		return Launched{}, err
	}
	pid, err := c.createAndStart(ctx, creation{
		id: s.ID, image: img.Ref, spec: spec, users: users, sources: opened, pins: from, labels: labels,
		output: logURI(c.cfg.Logger, logger.Argument(c.cfg.Rotation, s.Sandbox)),
	})
	if err != nil {
		return Launched{}, err
	}
	c.log.Info("container started", "container_id", s.ID, "image", img.Ref, "pid", pid)
	return Launched{PID: pid, ImageDigest: img.Digest.String()}, nil
}

// createAndStart creates a container whose process waits, writes its mark (see marks), and starts the
// command.
//
// Errors: errUncertain if containerd became unreachable during the start.
func (c *Containerizer) createAndStart(ctx context.Context, n creation) (pid uint32, err error) {
	pid, waiting, err := c.engine.create(ctx, n)
	if err != nil {
		return 0, err
	}
	if err := c.marks.ask(n.id, waiting); err != nil {
		return 0, err
	}
	// There is no need to call wait before the start: the shim keeps the exit.
	err = c.engine.start(ctx, n.id)
	if errors.Is(err, errs.Unavailable) {
		return 0, fmt.Errorf("%w; %w", err, errUncertain)
	}
	if err != nil {
		return 0, err
	}
	c.noteStarted(n.id)
	return pid, nil
}

// ensureImage returns the image and its configuration. Without an image, both are empty.
func (c *Containerizer) ensureImage(ctx context.Context, s *Spec) (images.Image, *ocispec.ImageConfig, error) {
	if s.Image == "" {
		return images.Image{}, &ocispec.ImageConfig{}, nil
	}
	policy := images.IfAbsent
	if s.AlwaysPull {
		policy = images.Always
	}
	img, err := c.engine.image(ctx, s.Image, policy, s.ImageLogin, func(p images.Progress) { c.progress(s.ID, p) })
	return img, img.Config, err
}

// account returns the user that the container's process runs as: the Spec's, or the image's. Root
// is not looked up, since an image need not have /etc/passwd.
func (c *Containerizer) account(ctx context.Context, s *Spec, config *ocispec.ImageConfig, root rootfs) (account, error) {
	name := s.User
	if name == "" {
		name = config.User
	}
	if !needsLookup(name) && len(s.Groups) == 0 {
		return superuser, nil
	}
	passwd, group, err := root.accounts(ctx)
	if err != nil {
		return account{}, err
	}
	acct := superuser
	if needsLookup(name) {
		if acct, err = findAccount(name, passwd, group); err != nil {
			return account{}, err
		}
	}
	return acct.join(s.Groups, group)
}

// ownSandbox makes the container's user the owner of the sandbox and of the sources of mounts in
// it, and creates the files for output. It does not touch other files in the sandbox.
func ownSandbox(s *Spec, opened sources, acct account) error {
	dir := s.Sandbox
	st, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("sandbox %q does not exist: %w", dir, errs.NotFound)
	case err != nil:
		return fmt.Errorf("sandbox: %w", err)
	case !st.IsDir():
		return invalid("sandbox %q is not a directory", dir)
	}
	if err := os.Lchown(dir, int(acct.UID), int(acct.GID)); err != nil {
		return fmt.Errorf("sandbox: %w", err)
	}
	for i, m := range s.Mounts {
		if !within(m.Source, dir) && !m.Own && !m.Secret {
			continue
		}
		if err := own(opened[i], acct); err != nil {
			return err
		}
	}
	if err := createOutput(dir, acct.UID, acct.GID); err != nil {
		return fmt.Errorf("output files: %w", err)
	}
	return nil
}
