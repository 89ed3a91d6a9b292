package repository

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	api "mezzo/api/mezzo/repository"
)

// addFirstKey gives settings without a key the one that `mezzo init` has generated, if this master has it. Each update calls it, so no
// request can create another key first.
func (s *Server) addFirstKey(all *settings) error {
	if len(all.Keys) > 0 {
		return nil
	}
	content, err := os.ReadFile(s.deps.FirstKeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	text := strings.TrimSpace(string(content))
	if err == nil {
		err = api.CheckKey(text)
	}
	if err != nil {
		return fmt.Errorf("read the recovery key from %s: %w", s.deps.FirstKeyFile, err)
	}
	all.Keys = []key{{Text: text, MovesOnly: true}}
	return nil
}

// saveFirstKey moves the key that `mezzo init` has generated into the log, where it is sealed.
func (s *Server) saveFirstKey(ctx context.Context) {
	if _, err := os.Stat(s.deps.FirstKeyFile); err != nil {
		return
	}
	_, err := s.update(ctx, func(*settings) error { return nil })
	if err == nil {
		err = os.Remove(s.deps.FirstKeyFile)
	}
	if err != nil && ctx.Err() == nil {
		s.deps.Log.Error("can't move the recovery key into the log", "err", err)
	}
}
