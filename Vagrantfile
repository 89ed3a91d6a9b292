# -*- mode: ruby -*-
# Creates the machines for the end-to-end tests on a host with KVM or VirtualBox:
#
#   vagrant up && go test ./test/e2e/...
#
# Without either, `make vm` creates the same machines with QEMU alone. Both methods write
# .e2e/cluster.json, which tells the tests how to reach the machines.
#
# Environment variables, with their defaults:
#   MEZZO_NODES  number of machines (1)
#   MEZZO_BOX    Vagrant box (debian/bookworm64)
#   MEZZO_NET    first three octets of the machines' network (192.168.56)

require "fileutils"
require "json"

NODES = Integer(ENV.fetch("MEZZO_NODES", "1"))
NET = ENV.fetch("MEZZO_NET", "192.168.56") # VirtualBox allows this network by default
OUT = File.join(__dir__, ".e2e")
NAMES = (1..NODES).to_h { |i| ["n#{i}", "#{NET}.#{10 + i}"] }

# This script lets the tests log in as root with the key that Vagrant generated for the node, and
# adds all nodes to /etc/hosts.
ROOT = <<~SHELL
  install -d -m700 /root/.ssh
  install -m600 /home/vagrant/.ssh/authorized_keys /root/.ssh/authorized_keys
  sed -i '/^127\\.0\\.[12]\\.1/d' /etc/hosts
  #{NAMES.map { |name, ip| "grep -q ' #{name}$' /etc/hosts || echo '#{ip} #{name}' >>/etc/hosts" }.join("\n")}
SHELL

def save(path, value)
  File.write("#{path}.new", JSON.pretty_generate(value) + "\n")
  File.rename("#{path}.new", path)
end

Vagrant.configure("2") do |config|
  config.vm.box = ENV.fetch("MEZZO_BOX", "debian/bookworm64")
  config.vm.box_check_update = false
  config.vm.synced_folder ".", "/vagrant", disabled: true # programs are pushed for each run

  config.vm.provider :libvirt do |v|
    v.cpus = 2
    v.memory = 2048
    v.cpu_mode = "host-passthrough"
    v.disk_driver cache: "unsafe"
    v.random model: "random"
  end
  config.vm.provider :virtualbox do |v|
    v.cpus = 2
    v.memory = 2048
    v.linked_clone = true
  end

  NAMES.each do |name, ip|
    config.vm.define name do |node|
      node.vm.hostname = name
      node.vm.network :private_network, ip: ip, libvirt__network_name: "mezzo-e2e",
                                        libvirt__forward_mode: "none", libvirt__dhcp_enabled: false
      # provision.sh enables pressure stall information (PSI), which requires a reboot.
      node.vm.provision "node", type: :shell, path: "test/e2e/vm/provision.sh", reboot: true
      node.vm.provision "root", type: :shell, inline: ROOT
    end
  end

  config.trigger.after [:up, :reload, :provision] do |t|
    t.name = "write .e2e/cluster.json"
    t.ruby do |_, machine|
      ssh = machine.ssh_info or next
      dir = File.join(OUT, "vagrant")
      FileUtils.mkdir_p(dir)
      save(File.join(dir, "#{machine.name}.json"),
           name: machine.name, address: NAMES.fetch(machine.name.to_s), ssh: "#{ssh[:host]}:#{ssh[:port]}",
           user: "root", key: Array(ssh[:private_key_path]).first)
      nodes = Dir[File.join(dir, "*.json")].sort.map { |f| JSON.parse(File.read(f)) }
      save(File.join(OUT, "cluster.json"), host: "#{NET}.1", slow: 1, nodes: nodes)
    end
  end

  config.trigger.after :destroy do |t|
    t.ruby { |_, machine| FileUtils.rm_f([File.join(OUT, "vagrant", "#{machine.name}.json"), File.join(OUT, "cluster.json")]) }
  end
end
