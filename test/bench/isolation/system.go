package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// system is mezzo or Docker, which runs the Compose file.
type system struct {
	version    string
	unit       string // the daemon whose CPU time the table shows
	probeFlags string
}

// writeCompose writes the Compose file with this image, and returns its path.
func (b *bench) writeCompose(image string) (string, error) {
	path := filepath.Join(b.dir, "compose.yaml")
	return path, os.WriteFile(path, []byte(strings.ReplaceAll(composeFile, "IMAGE", image)), 0o644)
}

// startMezzo installs the package, and follows the README: `mezzo init`, then `mezzo up`.
func (b *bench) startMezzo(ctx context.Context) (system, error) {
	if b.deb == "" {
		return system{}, errors.New("-deb is missing: `make dist` builds the package")
	}
	file, err := b.writeCompose("file://" + nodeDir + "/image.tar")
	if err != nil {
		return system{}, err
	}
	if err := b.push(ctx, file, b.deb); err != nil {
		return system{}, err
	}
	progress("installing mezzo, and starting the services")
	if _, err := b.sh(ctx, "dpkg -i ./*.deb; mezzo init --address="+b.node.Address+"; mezzo up -f compose.yaml"); err != nil {
		return system{}, err
	}
	version, err := b.sh(ctx, "mezzo version")
	return system{version: version, unit: "mezzo-agent", probeFlags: "-master=$(find /run/mezzo -type s -name '*:5050' | head -n 1)"}, err
}

// startDocker installs Debian's Docker. The VM reaches no mirror, so this machine downloads the packages that the VM lacks. Compose
// runs on this machine too.
func (b *bench) startDocker(ctx context.Context) (system, error) {
	file, err := b.writeCompose(imageName)
	if err != nil {
		return system{}, err
	}
	if err := b.node.Pull(ctx, "/var/lib/dpkg/status", filepath.Join(b.dir, "status")); err != nil {
		return system{}, err
	}
	progress("installing Docker, and starting the services")
	if err := shell(ctx, b.dir, `mkdir -p debs/partial; apt-get install -qq --download-only --no-install-recommends `+
		`-o APT::Sandbox::User=root -o Dir::State::status="$PWD/status" -o Dir::Cache::archives="$PWD/debs" docker.io apparmor`); err != nil {
		return system{}, err
	}
	debs, _ := filepath.Glob(filepath.Join(b.dir, "debs", "*.deb"))
	if err := b.push(ctx, debs...); err != nil {
		return system{}, err
	}
	// Only this machine's root user can reach the VM's network, so the daemon needs no TLS.
	host := "tcp://" + b.node.Address + ":2375"
	if _, err := b.sh(ctx, `mkdir -p /etc/systemd/system/docker.service.d
		printf '[Service]\nEnvironment="DOCKER_OPTS=-H `+host+` --tls=false"\n' >/etc/systemd/system/docker.service.d/remote.conf
		dpkg -i ./*.deb; systemctl daemon-reload; systemctl start docker; docker load -qi image.tar`); err != nil {
		return system{}, err
	}
	up := b.Command(ctx, "docker-compose", "--host="+host, "--project-name=isolation", "--file="+file, "up", "--detach")
	up.Env = append(os.Environ(), "COMPOSE_HTTP_TIMEOUT=600")
	if out, err := up.CombinedOutput(); err != nil {
		return system{}, fmt.Errorf("docker-compose up: %w\n%s", err, out)
	}
	version, err := b.sh(ctx, "docker --version")
	return system{version: version, unit: "docker"}, err
}
