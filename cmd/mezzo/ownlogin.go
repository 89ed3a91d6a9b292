package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"mezzo/access"
	"mezzo/access/enroll"
	"mezzo/access/token"
	"mezzo/cli/login"
	"mezzo/internal/errs"
)

// ownLoginLife is how long a login of `mezzo local` for its own user lasts. It is renewed in time.
const ownLoginLife = 12 * time.Hour

// keepLogin stores a login in the files of the user who started `mezzo local`, and keeps it valid
// until ctx ends. The user needs it only where the kernel can't say who calls, because a proxy or a
// VM is in between. The returned function waits until the login is removed.
func (l *local) keepLogin(ctx context.Context, r *enroll.Registrar, addr string, log *slog.Logger) (wait func()) {
	_, port, err := net.SplitHostPort(addr)
	var store login.Store
	var u *user.User
	if err == nil {
		store, u, err = l.ownStore()
	}
	if err != nil {
		log.Debug("no login is stored for the user who started this", "err", err)
		return func() {}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if err := asUser(u, func() error { return putLogin(store, r, port, u.Username) }); err != nil {
				log.Debug("no login is stored for the user who started this", "err", err)
			}
			select {
			case <-time.After(ownLoginLife / 2):
			case <-ctx.Done():
			}
		}
		if err := asUser(u, func() error { return store.RemoveOwn(port) }); err != nil {
			log.Debug("the login of the user who started this is left", "err", err)
		}
	}()
	return func() { <-done }
}

// ownStore returns the user who started this process, and that user's file of logins.
func (l *local) ownStore() (login.Store, *user.User, error) {
	if l.owner < 0 {
		u, err := user.Current()
		return login.Store{Path: login.DefaultPath(func(name string) string { return lookup(l.p.environ, name) })}, u, err
	}
	u, err := user.LookupId(strconv.Itoa(l.owner))
	if err != nil {
		return login.Store{}, nil, err
	}
	return login.Store{Path: filepath.Join(u.HomeDir, ".config", "mezzo", "logins.json")}, u, nil
}

func putLogin(s login.Store, r *enroll.Registrar, port, name string) error {
	a := r.Authority()
	key, err := a.TokenKey()
	if err != nil {
		return err
	}
	trust, err := a.Trust()
	if err != nil {
		return err
	}
	expires := time.Now().Add(ownLoginLife)
	text, err := token.Sign(key, access.Caller{Principal: name, Level: access.Admin}, "", expires)
	if err != nil {
		return err
	}
	return s.PutOwn(port, login.Login{Principal: name, Authority: trust.Roots, Token: text, Expires: expires})
}

// asUser calls f with a user's file permissions. The files that f creates belong to that user.
func asUser(u *user.User, f func() error) error {
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err1 != nil || err2 != nil {
		return fmt.Errorf("user %s has no number: %w", u.Username, errs.Unsupported)
	}
	if uid == os.Geteuid() {
		return f()
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		_, _ = unix.SetfsgidRetGid(gid)
		_, _ = unix.SetfsuidRetUid(uid)
		if now, err := unix.SetfsuidRetUid(-1); err != nil || now != uid { // -1 changes nothing
			done <- fmt.Errorf("act as user %s: %w", u.Username, errs.Unsupported)
			return
		}
		done <- f()
	}()
	return <-done
}
