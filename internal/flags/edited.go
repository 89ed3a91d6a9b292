package flags

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
)

// Edited returns the sorted names of the flags that would get another value if the program started again, because the --config file,
// its drop-ins, or a file that they name with file:// have changed since Parse. fresh must be a new Set with the same flags, and is used
// up. Edited does not change s, so several goroutines may call it.
//
// Errors: errs.Invalid if the program would refuse those files now.
func (s *Set) Edited(fresh *Set) (names []string, _ error) {
	if info, err := os.Stat(s.config); s.config == "" || err == nil && !info.Mode().IsRegular() { // a pipe can be read only once
		return nil, nil
	}
	values, err := fresh.parseFiles(s.config)
	if err != nil {
		return nil, err
	}
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(s.flags)) {
		was, now := s.flags[name], fresh.flags[name]
		v, isInFile := values[name]
		if was.overridesFiles || !isInFile && was.from == "" {
			continue
		}
		if isInFile {
			if err := now.apply(v.value); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", v.from, err))
				continue
			}
		}
		if now.get() != was.parsed {
			names = append(names, name)
		}
	}
	return names, errors.Join(problems...)
}
