package tenant

import (
	"strings"

	"mezzo/replog/state"
)

// Essentials returns the variables of all teams whose change is worth a backup of the masters: the releases, secrets, volumes and
// policies for snapshots in contents, and in names the catalogs of snapshots, of which only the existence counts. Running tasks
// and scheduled snapshots change none of that. prefix is Config.Prefix, and stored returns the variables whose names begin with a text.
func Essentials(prefix string, stored func(prefix string) []state.Variable) (contents, names []state.Variable) {
	contents = stored(prefix + secretPrefix)
	for _, h := range stored(prefix + headerPrefix) {
		core := prefix + corePrefix + strings.TrimPrefix(h.Name(), prefix+headerPrefix) + "/"
		for _, kind := range []string{"release/", "volume/", "protect/rule/"} {
			contents = append(contents, stored(core+kind)...)
		}
		names = append(names, stored(core+"protect/book/")...)
	}
	return contents, names
}
