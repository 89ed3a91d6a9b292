package setup

import (
	"path/filepath"

	"mezzo/access/authority"
	"mezzo/internal/flags"
)

// What the packages install.
const (
	ConfigDir = "/etc/mezzo"
	User      = "mezzo" // runs the master
)

// ConfigFile returns the file that the unit of a master or an agent passes as --config.
func ConfigFile(k authority.Kind) string { return configFile(ConfigDir, k) }

// DropIn returns the file in which Init and Join keep their flags for a master or an agent.
func DropIn(k authority.Kind) string { return dropIn(ConfigDir, k) }

// Unit returns the name of the systemd unit of a master or an agent.
func Unit(k authority.Kind) string { return "mezzo-" + string(k) + ".service" }

func configFile(dir string, k authority.Kind) string { return filepath.Join(dir, string(k)+".conf") }

func dropIn(dir string, k authority.Kind) string {
	return filepath.Join(flags.DropInDir(configFile(dir, k)), "50-cluster.conf")
}
