package main

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"mezzo/test/bench/guest"
	"mezzo/test/bench/isolation/image"
)

// writeFiles writes files into the benchmark's directory in the VM. The keys are their names.
func (b *bench) writeFiles(ctx context.Context, files map[string]string) error {
	for name, text := range files {
		if err := b.Node.WriteFile(ctx, nodeDir+"/"+name, strings.NewReader(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

const mezzoImage = "file://" + nodeDir + "/image.tar"

// composeFile has the services for mezzo. Its format arguments are the image, and the CPUs and the MiB of each service.
const composeFile = `
name: shop
services:
  db:
    image: %[1]s
    command: /postgres/bin/postgres -D /data
    user: app
    volumes: [data:/data]
    network_mode: host
    deploy: &size
      resources: {reservations: {cpus: "%[2]g", memory: %[3]dm}, limits: {memory: %[3]dm}}
  web:
    image: %[1]s
    command: load serve
    network_mode: host
    deploy: *size
volumes:
  data:
`

// startMezzo installs the package, and follows the README: `mezzo init`, then `mezzo up`. It changes no setting.
func (b *bench) startMezzo(ctx context.Context) (system, error) {
	if err := b.Push(ctx, b.deb); err != nil {
		return system{}, err
	}
	compose := fmt.Sprintf(composeFile, mezzoImage, serviceMilli/1000.0, serviceMiB)
	if err := b.writeFiles(ctx, map[string]string{"compose.yaml": compose}); err != nil {
		return system{}, err
	}
	if _, err := b.Sh(ctx, "dpkg -i ./*.deb; mezzo init --address="+b.Node.Address+"; mezzo up -f compose.yaml"); err != nil {
		return system{}, err
	}
	version, err := b.Sh(ctx, "mezzo version")
	submit := []string{"mezzo", "run", "--detach", "--name=batch", "--preemptible", fmt.Sprint("--array=", b.jobCount()),
		fmt.Sprint("--retries=", jobRetries), fmt.Sprint("--cpus=", jobMilli/1000.0), fmt.Sprint("--mem=", b.jobMiB),
		"--network=host", mezzoImage}
	return system{version: version, lead: max(b.learn-b.alone, 0), submit: append(submit, b.jobCommand()...)}, err
}

// nomadConfig makes one agent both the server and the client. Its format arguments are the address, and the capacity in MHz and MiB.
// A CPU counts as 1,000 MHz, so that the sizes are the same numbers as mezzo's.
const nomadConfig = `
data_dir = "/var/lib/nomad"
disable_update_check = true
advertise {
  http = "%[1]s"
  rpc = "%[1]s"
  serf = "%[1]s"
}
server {
  enabled = true
  bootstrap_expect = 1
  heartbeat_grace = "2m" # an emulated machine can be slow
  default_scheduler_config {
    memory_oversubscription_enabled = true
    preemption_config { service_scheduler_enabled = true }
  }
}
client {
  enabled = true
  network_interface = "lo"
  cpu_total_compute = %[2]d
  memory_total_mb = %[3]d
  options = { "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean" }
}
consul {
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
plugin "docker" {
  config {
    gc { image = false }
    volumes { enabled = true }
  }
}
`

// nomadImage has a fixed tag, because Nomad always pulls the tag latest.
const nomadImage = "oversubscription:1"

// nomadServices has the services. Its format arguments are the image, and the MHz and the MiB of each service.
const nomadServices = `
job "shop" {
  priority = 80
  update { min_healthy_time = "1s" }
  group "db" {
    task "db" {
      driver = "docker"
      user = "app"
      config {
        image = %[1]q
        args = ["/postgres/bin/postgres", "-D", "/data"]
        network_mode = "host"
        security_opt = ["apparmor=unconfined"]
        mount {
          type = "volume"
          source = "data"
          target = "/data"
        }
      }
      resources {
        cpu = %[2]d
        memory = %[3]d
      }
    }
  }
  group "web" {
    task "web" {
      driver = "docker"
      config {
        image = %[1]q
        args = ["load", "serve"]
        network_mode = "host"
        security_opt = ["apparmor=unconfined"]
      }
      resources {
        cpu = %[2]d
        memory = %[3]d
      }
    }
  }
}
`

// nomadJobs has the jobs. Its format arguments are their number, their retries, the image, the command, the MHz, and the MiB
// that a job reserves and that it may use.
const nomadJobs = `
job "batch" {
  type = "batch"
  group "batch" {
    count = %d
    restart { attempts = %d }
    ephemeral_disk { size = 30 }
    task "batch" {
      driver = "docker"
      logs { max_files = 2 }
      config {
        image = %q
        args = %s
        network_mode = "host"
        security_opt = ["apparmor=unconfined"]
      }
      resources {
        cpu = %d
        memory = %d
        memory_max = %d
      }
    }
  }
}
`

// startNomad starts Docker and Nomad. It makes the most of Nomad's memory oversubscription: a job reserves only the memory
// that it really uses, and its stated size is its memory_max. The VM lacks AppArmor's parser, so no task of either
// system has a profile.
func (b *bench) startNomad(ctx context.Context) (system, error) {
	programs, _ := filepath.Glob(filepath.Join(b.programs, "*"))
	if err := b.Push(ctx, programs...); err != nil {
		return system{}, err
	}
	if err := b.PushPackages(ctx, "libdevmapper1.02.1"); err != nil {
		return system{}, err
	}
	command, err := json.Marshal(b.jobCommand())
	if err != nil {
		return system{}, err
	}
	if err := b.writeFiles(ctx, map[string]string{
		"nomad.hcl": fmt.Sprintf(nomadConfig, b.Node.Address, machineCPUs*1000, capacityMiB),
		"shop.hcl":  fmt.Sprintf(nomadServices, nomadImage, serviceMilli, serviceMiB),
		"batch.hcl": fmt.Sprintf(nomadJobs, b.jobCount(), jobRetries, nomadImage, command, jobMilli, b.jobMiB/3, b.jobMiB),
	}); err != nil {
		return system{}, err
	}
	guest.Progress("starting Docker and Nomad")
	version, err := b.Sh(ctx, `export PATH=$PWD:$PATH
		{
			find . -name '*.deb' | xargs -r dpkg -i
			systemd-run --unit=docker -p Type=notify -p Delegate=yes -p TimeoutStartSec=10min -E PATH dockerd --bridge=none --iptables=false
			systemd-run --unit=nomad -E PATH nomad agent -config="$PWD/nomad.hcl"
			docker load -qi image.tar
			docker tag `+image.Name+" "+nomadImage+`
			until nomad node status | grep -q ready; do systemctl is-active nomad; sleep 2; done
			nomad job run -detach shop.hcl
		} >&2
		echo "$(nomad version | head -n 1) with Docker $(docker version --format='{{.Server.Version}}')"`)
	return system{version: version, submit: []string{nodeDir + "/nomad", "job", "run", "-detach", nodeDir + "/batch.hcl"}}, err
}
