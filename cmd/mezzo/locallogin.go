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
	"mezzo/access/directory"
	"mezzo/access/enroll"
	"mezzo/access/token"
	"mezzo/api/errs"
	"mezzo/client/login"
)

// localLoginTTL is the lifetime of the token that maintainLogin stores. It is renewed after half that
// time.
const localLoginTTL = 12 * time.Hour

// maintainLogin saves an admin login in the config directory of the user who started `mezzo local`.
// It renews the login in the background and removes it when ctx is canceled or stop is called.
// stop waits until the login has been removed.
//
// Normally the master asks the kernel which local user is calling. The login is only needed when
// that is impossible, because the connection passes through a proxy or a VM.
func (l *local) maintainLogin(ctx context.Context, r *enroll.Registrar, addr string, log *slog.Logger) (stop func()) {
	_, port, err := net.SplitHostPort(addr)
	var store login.Store
	var u *user.User
	if err == nil {
		store, u, err = l.loginStore()
	}
	if err != nil {
		log.Debug("failed to save credentials for the local user", "err", err)
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			if err := asUser(u, func() error { return putLogin(store, r, port, u.Username) }); err != nil {
				log.Debug("failed to save credentials for the local user", "err", err)
			}
			select {
			case <-time.After(localLoginTTL / 2):
			case <-ctx.Done():
			}
		}
		if err := asUser(u, func() error { return store.RemoveLocal(port) }); err != nil {
			log.Debug("failed to remove the local user's credentials", "err", err)
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// loginStore returns the user who started this process, and that user's file of logins.
func (l *local) loginStore() (login.Store, *user.User, error) {
	if l.owner < 0 { // l.owner is the ID of the user who ran sudo, or -1 without sudo
		u, err := user.Current()
		return login.Store{Path: login.DefaultPath(func(name string) string { return lookupEnv(l.p.environ, name) })}, u, err
	}
	u, err := user.LookupId(strconv.Itoa(l.owner))
	if err != nil {
		return login.Store{}, nil, err
	}
	return login.Store{Path: filepath.Join(u.HomeDir, ".config", "mezzo", "logins.json")}, u, nil
}

// hasOtherContext reports whether the commands of the user who started this process go to another cluster by default.
func (l *local) hasOtherContext() bool {
	store, _, err := l.loginStore()
	if err != nil {
		return false
	}
	all, err := store.Load()
	return err == nil && all.Current != ""
}

// putLogin signs an admin token for the named user, and saves it in s as the login for the local
// cluster that listens on the given port.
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
	expires := time.Now().Add(localLoginTTL)
	caller := access.Caller{Principal: name, Level: access.Admin, Local: true, Generation: directory.Permanent}
	text, err := token.Sign(key, caller, "", expires)
	if err != nil {
		return err
	}
	return s.PutLocal(port, login.Login{Principal: name, Authority: trust.Roots, Token: text, Expires: expires})
}

// asUser calls f with the file permissions of u, so that the files that f creates belong to u. It
// sets the file system UID and GID of a single thread, so f must not access files from other
// goroutines.
func asUser(u *user.User, f func() error) error {
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	if err1 != nil || err2 != nil {
		return fmt.Errorf("user %s has a non-numeric UID or GID: %w", u.Username, errs.Unsupported)
	}
	if uid == os.Geteuid() {
		return f()
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread ends with this goroutine
		_, _ = unix.SetfsgidRetGid(gid)
		_, _ = unix.SetfsuidRetUid(uid)
		// setfsuid does not report failure. Call it again with -1, which only returns the current
		// value.
		if current, err := unix.SetfsuidRetUid(-1); err != nil || current != uid {
			done <- fmt.Errorf("act as user %s: %w", u.Username, errs.Unsupported)
			return
		}
		done <- f()
	}()
	return <-done
}
