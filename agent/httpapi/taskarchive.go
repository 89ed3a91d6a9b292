package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"time"

	"mezzo/api/errs"
	"mezzo/api/mezzo/backup"
	"mezzo/internal/tasktool"
)

// taskArchive serves web.ArchivePath, with which `mezzo cp` copies from a task that has ended. Unlike web.FilePath, it never
// enters a volume: a download lasts as long as its client likes, and a volume can get another owner meanwhile.
func (s *Server) taskArchive(w http.ResponseWriter, r *http.Request) error {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // its expiry would cancel the request
	leave, err := s.accounts.archives.Enter(r.Context(), accountIn(r.Context()))
	if err != nil {
		return err
	}
	defer leave()
	t, err := s.findTask(r)
	if err != nil {
		return err
	}
	if _, err := s.placeInTask(r, t, "/"); err != nil { // checks the caller's permission
		return err
	}
	root, err := os.OpenRoot(t.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the agent has removed the task's sandbox; write files that you want to keep to a volume: %w", errs.NotFound)
	}
	if err != nil {
		return err
	}
	defer root.Close()
	out := &archiveWriter{ctx: r.Context(), w: w}
	err = tasktool.PackBelow(out, root, path.Clean("."+path.Clean("/"+r.URL.Query().Get("path"))))
	if err == nil || !out.begun {
		return err
	}
	if r.Header.Get("TE") != "trailers" {
		panic(http.ErrAbortHandler) // or a client such as curl would report success
	}
	w.Header().Set(backup.ErrorTrailer, url.QueryEscape(errs.Text(err)))
	return nil
}

// archiveWriter begins the answer at the first write, so that an earlier error still gets its status. It fails once its context
// has ended, as it does with the caller's login.
type archiveWriter struct {
	ctx   context.Context
	w     http.ResponseWriter
	begun bool
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	if err := a.ctx.Err(); err != nil {
		return 0, err
	}
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", "application/octet-stream")
		a.w.Header().Set("X-Content-Type-Options", "nosniff")
		a.w.Header().Set("Cache-Control", "no-store")
		a.w.Header().Set("Trailer", backup.ErrorTrailer)
	}
	return a.w.Write(p)
}
