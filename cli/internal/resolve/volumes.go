package resolve

import (
	"slices"

	"mezzo/api/services"
)

// VolumeNames returns the name of a volume and its further names.
func VolumeNames(v services.Volume) []string { return append([]string{v.Name}, v.Aliases...) }

// NamesVolume reports whether name is one of VolumeNames.
func NamesVolume(v services.Volume, name string) bool {
	return v.Name == name || slices.Contains(v.Aliases, name)
}
