package resolve

import (
	"cmp"
	"slices"
	"strings"

	"mezzo/api/mezzo/failure"
	"mezzo/api/mezzo/services"
)

// VolumeNames returns the name of a volume and its former names.
func VolumeNames(v services.Volume) []string { return append([]string{v.Name}, v.Aliases...) }

// NamesVolume reports whether name is one of VolumeNames.
func NamesVolume(v services.Volume, name string) bool {
	return v.Name == name || slices.Contains(v.Aliases, name)
}

// StoredName returns the name under which a volume's agent stores it.
func StoredName(v services.Volume) string { return cmp.Or(v.StoredName, v.Name) }

// CheckVolumeName returns an error with the current name if a user has given the former name of a volume, or of one of its copies.
// The masters check the names in requests. This is for commands that look a name up in the list, or that pass it to an agent.
func CheckVolumeName(list *services.Volumes, given string) error {
	if slices.ContainsFunc(list.Copies, func(old services.OldCopy) bool { return old.Name == given }) {
		return nil
	}
	name, _, _ := strings.Cut(given, "@")
	current := ""
	for _, old := range list.Copies {
		if old.StoredName != "" && slices.Contains(old.Aliases, name) {
			current, _, _ = strings.Cut(old.Name, "@")
		}
	}
	for _, v := range list.Volumes {
		if v.StoredName != "" && slices.Contains(v.Aliases, name) {
			current = v.Name
		}
	}
	if current == "" {
		return nil
	}
	return failure.Conflict.Errorf("%s; use that name", services.Renamed(given, current+given[len(name):]))
}
