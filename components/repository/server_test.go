package repository

import (
	"errors"
	"testing"

	api "mezzo/api/repository"
)

// TestKeysAreSavedOnce checks that a request for keys is saved only if it creates the key, or first reveals the cluster's.
func TestKeysAreSavedOnce(t *testing.T) {
	var s settings
	for i, team := range []string{"shop", "shop", "", ""} {
		keys, err := s.fetchKeys(api.KeyRequest{Team: team}, at(i))
		if len(keys) != 1 || errors.Is(err, errUnchanged) != (i%2 == 1) {
			t.Errorf("request %d: got %d keys, %v", i, len(keys), err)
		}
	}
}
