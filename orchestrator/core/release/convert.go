package release

import (
	"bytes"
	"slices"
)

// This file converts the records of earlier releases of mezzo after they are loaded.

// numberVersions finds the releases of the versions that were stored without one. A version belongs to the oldest kept release
// that names it. A restart that no release names belongs to the release of the version that it has restarted.
//
// It saves nothing, because all specs of a team may not fit into one entry of the log. The next leader repeats the work.
func (h *history) numberVersions() {
	for _, r := range h.releases {
		for _, m := range r.Members {
			if v := h.version(m.Service, m.versionID); v != nil && v.Version != nil {
				v.Version.InferRelease(r.Number)
			}
		}
	}
	for _, s := range h.project().Sorted() {
		for i, v := range s.Versions {
			for _, earlier := range slices.Backward(s.Versions[:i]) {
				if v.Release() == 0 && !v.IsPlaceholder() && bytes.Equal(earlier.SpecJSON, v.SpecJSON) {
					v.InferRelease(earlier.Release())
				}
			}
		}
	}
}
